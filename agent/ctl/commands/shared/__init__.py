"""What several commands use: their declaration, their arguments, and parts of their output."""
