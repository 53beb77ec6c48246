"""Values at the size boundaries of the RDB encodings, on their way to and from other servers."""
