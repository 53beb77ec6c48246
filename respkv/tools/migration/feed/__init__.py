"""Clients of the change feed: `respkv feed` and `respkv export --follow`."""
