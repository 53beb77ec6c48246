"""Scenarios with large data: memory, checkpoints, restarts, and reads from the disk."""
