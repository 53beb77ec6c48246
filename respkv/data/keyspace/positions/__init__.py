"""Replicated records of how far a client has written, so that a repeated request applies once."""
