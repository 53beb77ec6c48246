"""Search in cluster mode."""
