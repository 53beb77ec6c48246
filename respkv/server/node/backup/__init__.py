"""The node's side of backups: serves snapshots and committed entries, and retains the log."""
