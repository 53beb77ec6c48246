"""Sorted set commands: updates, ranges, pops and set algebra."""
