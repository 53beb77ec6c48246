"""`respkv restore --undo-user`: reverts one user's writes in a running deployment."""
