"""Applies committed entries to the keyspace, and runs batches speculatively on the leader."""
