"""Clients that load real servers and record what was acknowledged."""
