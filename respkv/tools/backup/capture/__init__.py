"""Copies a running deployment into a backup: `respkv backup create` and `follow`."""
