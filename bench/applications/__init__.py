"""Workloads like those of applications: mixed commands, TTLs, MULTI, scripts and ACL users."""
