"""Pub/sub: the broker, pattern index, remote subscribers and keyspace notifications."""
