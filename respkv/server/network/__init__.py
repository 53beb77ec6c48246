"""Socket I/O: listeners, TLS, and the links between nodes."""
