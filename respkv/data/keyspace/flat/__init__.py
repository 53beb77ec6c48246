"""Medium hashes, sets and sorted sets that work on the columns of their dump; see DESIGN.md."""
