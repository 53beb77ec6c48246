"""Client connections: reading requests, dispatch, backpressure and timeouts."""
