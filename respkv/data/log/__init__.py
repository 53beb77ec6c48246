"""A node's durable storage: the write-ahead log (segments, batches, records) and snapshot files."""
