"""Jobs: running items, their outcomes and usage, batches, and item groups."""
