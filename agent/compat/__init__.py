"""What exists only for the programs and the stored state of earlier releases."""
