"""The buffers of a connection, and estimates of their sizes."""
