"""Tests of passwords, ACL users, TLS and the peer port in clusters."""
