"""Links between nodes: handshake, framing, send queues and reconnection."""
