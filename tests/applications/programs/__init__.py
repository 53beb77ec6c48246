"""Applications of third-party libraries that the tests run as processes."""
