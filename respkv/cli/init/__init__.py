"""`respkv init`: the files of a production deployment."""
