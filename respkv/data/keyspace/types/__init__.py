"""The collection types: hashes, lists, sets, sorted sets and streams."""
