"""`Server(shared=True)`: one server for all processes that use its directory."""
