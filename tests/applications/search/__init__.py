"""Programs for the libraries that need JSON and search."""
