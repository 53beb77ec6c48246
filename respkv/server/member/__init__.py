"""A node with peers: its partitions, its membership, and the services of both modes."""
