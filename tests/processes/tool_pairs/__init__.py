"""Pairs of tools at once, under kills and signals: every exit status 0 must be true."""
