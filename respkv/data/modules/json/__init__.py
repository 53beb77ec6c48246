"""The JSON type, its commands, and the paths that select parts of a document; see DESIGN.md."""
