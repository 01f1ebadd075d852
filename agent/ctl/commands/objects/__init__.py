"""cw-headctl images, bootconfigs and repos, and the code that they share."""
