"""Per-client state: sessions, tracking, CLIENT PAUSE, WAIT and streamed replies."""
