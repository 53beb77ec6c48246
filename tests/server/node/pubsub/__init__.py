"""Tests of pub/sub and keyspace notifications."""
