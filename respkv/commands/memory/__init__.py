"""Estimates the memory that a call needs while it runs, for nodes with a memory limit."""
