"""The cluster overview: polls the nodes, and keeps their state, events and history."""
