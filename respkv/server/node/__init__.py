"""One server process on asyncio: client connections, its Raft groups, the composition root."""
