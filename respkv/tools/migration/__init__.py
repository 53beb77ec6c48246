"""Moves data between respkv and Redis or Valkey: import, export and compare."""
