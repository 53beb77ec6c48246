"""The HTTP server's access to the nodes: Redis clients, key operations and cluster status."""
