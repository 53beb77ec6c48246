"""Writes the keys and commands of a source into respkv, exactly once."""
