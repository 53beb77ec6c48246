"""The process' ties to its host: listeners, files, logging, systemd and the watchdog."""
