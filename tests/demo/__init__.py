"""`make demo` and `make run`: the agent at work, on booted heads or, where none can boot, with --dev."""
