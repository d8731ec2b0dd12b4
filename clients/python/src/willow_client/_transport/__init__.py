"""Layer 1: sends one request once, and hides the difference between threads and asyncio."""
