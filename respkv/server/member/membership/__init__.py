"""A node with peers up to the start of Raft: bootstrap, its identity, links and replicas."""
