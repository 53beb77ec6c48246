"""What a node does about crashes, faults of its machine and long replays."""
