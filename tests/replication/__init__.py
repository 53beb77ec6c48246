"""Tests of `respkv.replication`."""
