"""Tests of client connections: limits, TLS and protocol guards."""
