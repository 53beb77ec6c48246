"""Where commands wait: the inbox of a connection, the reasons for a wait, and drains."""
