"""Deterministic simulation: complete nodes on virtual time, with network and disk faults."""
