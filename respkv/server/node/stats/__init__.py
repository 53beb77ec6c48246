"""Observability: SLOWLOG, LATENCY, MONITOR, error counts and readiness."""
