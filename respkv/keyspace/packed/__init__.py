"""The packed forms of small hashes, sets, sorted sets and lists: one byte string for each value."""
