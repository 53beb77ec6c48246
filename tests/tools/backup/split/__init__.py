"""The tools and splits of partitions."""
