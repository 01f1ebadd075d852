"""What the commands for services share, and their longer subcommands."""
