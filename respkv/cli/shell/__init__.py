"""`respkv cli`: a shell like redis-cli."""
