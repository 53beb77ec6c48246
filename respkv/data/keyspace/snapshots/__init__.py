"""A keyspace as a sequence of chunks: their format, dumping and loading, and digests."""
