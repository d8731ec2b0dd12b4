"""HTTP/1.1 over direct connections, with llhttp as the parser. `routing` decides what uses httpx instead."""
