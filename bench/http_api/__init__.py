"""The request rate of `respkv http`."""
