"""Nodes that answer, but have a hung or full disk, lag, or have lost a link."""
