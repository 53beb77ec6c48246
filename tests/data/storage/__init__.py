"""Tests of the storage engine, and of a keyspace on it."""
