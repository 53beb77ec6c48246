"""Parsing and encoding: RESP2 and RESP3 requests and replies, and frames between nodes."""
