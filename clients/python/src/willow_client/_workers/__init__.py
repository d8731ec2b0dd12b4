"""Layer 4: dequeues items, runs a function for each, and settles them."""
