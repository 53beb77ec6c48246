"""The index of one field, for each field type."""
