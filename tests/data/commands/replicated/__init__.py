"""The comparison with redis-server, through the nodes of a replicated group."""
