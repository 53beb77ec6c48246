"""Servers that start on the files of Redis or Valkey."""
