"""How replicas agree: Raft, the cluster's topology, and the state machine of a partition."""
