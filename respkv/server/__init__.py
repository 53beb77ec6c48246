"""One node: its sockets, its clients, its peers and its process."""
