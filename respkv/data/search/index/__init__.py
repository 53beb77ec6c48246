"""An index in memory. Only this package imports the libraries of the extra `search`."""
