"""The nodes of each partition, and the pure functions that choose them."""
