"""WATCH: EXEC is nil exactly when a watched key was touched."""
