"""A partition's replicated state machine: ties together Raft, the WAL and the keyspace."""
