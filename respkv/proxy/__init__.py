"""`respkv proxy`: keeps an application's connections open, and exact, through a failover."""
