"""State that all partitions share: ACL users, function libraries and settings."""
