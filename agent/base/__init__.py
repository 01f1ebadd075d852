"""Small parts that every folder uses: errors, clocks, loops, durable files, parsers."""
