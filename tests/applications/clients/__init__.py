"""Clients for Java and Go, with the settings of docs/clients.md, through failovers."""
