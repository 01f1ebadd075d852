"""Which images are unused and for how long, and what occupies the store's disk."""
