"""Simulated clients and the commands that they send."""
