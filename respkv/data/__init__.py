"""What one replica holds: its files, its keyspace, and the commands that work on it."""
