"""Reads a past state from a backup or from data directories: sources, cuts and replay."""
