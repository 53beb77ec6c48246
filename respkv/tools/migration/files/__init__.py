"""Reads the files of Redis and Valkey: RDB, AOF and the manifest of an appendonlydir."""
