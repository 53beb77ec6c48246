"""Splits of partitions; see "Splits" in cluster/DESIGN.md."""
