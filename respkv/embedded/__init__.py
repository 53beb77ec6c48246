"""Servers and clusters that belong to a Python program. Internal: `respkv` has the public names."""
