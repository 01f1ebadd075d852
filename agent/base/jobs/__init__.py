"""Background work: loops, their failures and outages, and operations that exclude each other."""
