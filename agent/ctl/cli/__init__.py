"""The command line: the parser, help, completion, dispatch, and the options that wrap any command."""
