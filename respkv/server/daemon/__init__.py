"""The server: assembles a node, runs its process, and has the commands about both."""
