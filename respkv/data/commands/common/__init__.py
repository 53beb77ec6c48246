"""Helpers shared by command groups: blocking, globs, number parsing and incremental replies."""
