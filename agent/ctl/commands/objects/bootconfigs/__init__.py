"""cw-headctl bootconfigs."""
