"""Documentation of the commands that Redis 8 has in its bundled modules."""
