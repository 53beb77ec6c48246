"""Distant nodes and slow disks, in virtual time."""
