"""The Raft groups of one node: message routing, failure detection and leadership transfer."""
