"""Servers and clusters embedded in a Python program. Internal: import them from `respkv`."""
