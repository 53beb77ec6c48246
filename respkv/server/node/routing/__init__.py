"""Routing in cluster mode: redirects, reply order, fan-out and RPCs to leaders."""
