"""HyperLogLog commands, with Redis' sparse and dense encodings."""
