"""Benchmarks of the tools that copy data: backup, restore, import and export."""
