"""Text for people: messages and advice, formats, and parsers for what they type."""
