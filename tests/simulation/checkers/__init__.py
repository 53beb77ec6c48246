"""Checkers of the histories that simulated clients record."""
