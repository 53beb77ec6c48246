"""Helpers that several command groups share: blocking, globs, numbers and incremental work."""
