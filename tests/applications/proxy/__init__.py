"""Libraries with default settings behind `respkv proxy`, while nodes fail."""
