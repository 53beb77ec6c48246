"""What every layer uses: options, errors, time, the log entry and the operating system."""
