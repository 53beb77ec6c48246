"""One run on real processes with all features on at once."""
