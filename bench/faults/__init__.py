"""What clients see when a leader fails."""
