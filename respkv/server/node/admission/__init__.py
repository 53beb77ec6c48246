"""Admission control: writers wait while the node is behind."""
