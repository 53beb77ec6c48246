"""The HTTP routes: keys, commands, status, metrics, membership and the dashboard."""
