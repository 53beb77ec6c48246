"""Which nodes hold and lead each partition."""
