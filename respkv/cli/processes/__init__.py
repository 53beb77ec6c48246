"""`respkv server --processes N`: several nodes of a cluster on one host, as one service."""
