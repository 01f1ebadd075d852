"""`make run`: the agent at work, in a temporary head or, where none can boot, with --dev."""
