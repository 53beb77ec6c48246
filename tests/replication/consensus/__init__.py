"""Tests of Raft's rules, on a group whose messages and syncs are driven by the test."""
