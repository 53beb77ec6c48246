"""The process of a server: assembles a node, runs it, and has the commands about both."""
