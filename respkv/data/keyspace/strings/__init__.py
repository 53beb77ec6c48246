"""Representations of string values: long, shared and packed strings."""
