"""Clients of the nodes: administration, backups, the HTTP API and migration."""
