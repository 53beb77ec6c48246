"""Search in cluster mode; see "Searches over partitions" in search/DESIGN.md."""
