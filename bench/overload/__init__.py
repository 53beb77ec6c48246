"""Bad days: retry storms, full caches, idle workers and large replies."""
