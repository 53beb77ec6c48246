"""Runs handlers: for committed entries, speculatively on the leader, and in transactions."""
