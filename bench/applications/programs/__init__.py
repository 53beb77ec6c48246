"""The programs that are recorded. Each takes a port and a key prefix as its arguments.

They alternate between producing and consuming, so that any part of a recording has the same mix.
"""
