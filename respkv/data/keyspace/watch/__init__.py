"""Tells apart the keys that share a modification counter; see "WATCH" in keyspace/DESIGN.md."""
