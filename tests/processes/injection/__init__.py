"""Server processes with injected faults: disks, clocks and limits."""
