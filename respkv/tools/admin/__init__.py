"""Client side of cluster administration, shared by the command line and the HTTP API."""
