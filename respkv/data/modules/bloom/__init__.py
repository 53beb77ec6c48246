"""Scalable Bloom filters, with the bits and the formats of RedisBloom; see DESIGN.md."""
