"""Layer 3: renews leases in the background, and builds locks and holds on them."""
