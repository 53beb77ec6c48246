"""Backups and point-in-time restore; see DESIGN.md in this folder."""
