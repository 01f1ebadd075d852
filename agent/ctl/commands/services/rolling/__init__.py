"""cw-headctl services restart --rolling."""
