"""The HTTP server's access to the nodes: Redis clients, logins and key operations."""
