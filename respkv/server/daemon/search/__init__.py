"""Search on a node: indexing in the background, and the clients that wait for it."""
