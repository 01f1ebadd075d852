"""Small parts that every folder uses: errors, the clock, threads, state files, and a folder for each larger job."""
