"""Log lines: to the journal with fields and MESSAGE_IDs, or readable on a terminal."""
