"""The stream type: its entries, consumer groups and idempotent producers."""
