"""Long random searches for inputs that crash or stall a server."""
