"""The subcommands that inspect and repair a node."""
