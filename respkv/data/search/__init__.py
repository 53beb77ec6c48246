"""Search over hashes and JSON documents; see DESIGN.md."""
