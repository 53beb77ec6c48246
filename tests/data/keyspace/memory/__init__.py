"""The memory estimate, against the growth of a real process."""
