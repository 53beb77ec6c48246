"""Pure functions that choose the nodes of each partition."""
