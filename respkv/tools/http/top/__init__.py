"""The view of all nodes that `respkv top` and the dashboard show. It needs no extra."""
