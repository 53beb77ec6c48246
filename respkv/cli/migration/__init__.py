"""`respkv import`, `respkv export` and `respkv compare`."""
