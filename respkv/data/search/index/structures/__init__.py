"""Containers that grow without long pauses, and that numpy can read in bulk."""
