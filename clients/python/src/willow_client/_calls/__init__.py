"""Layer 2: the calls of the API, with retries, failover, batching and partition routing."""
