"""What `respkv proxy` costs, and how long it makes a client wait for a failover."""
