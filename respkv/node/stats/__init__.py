"""Observability: SLOWLOG, LATENCY, MONITOR, error counts, alarms and readiness."""
