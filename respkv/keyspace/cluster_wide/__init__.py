"""State that all partitions share: ACL users and function libraries."""
