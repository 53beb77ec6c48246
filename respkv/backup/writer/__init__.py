"""Writes keys into a running respkv of any mode, through failovers."""
