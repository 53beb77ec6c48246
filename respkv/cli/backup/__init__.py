"""`respkv backup` and `respkv restore`: options and output. The work is in `respkv.tools.backup`."""
