"""The `cliffs` scenario: the CPU time of every data command and Lua library, beside the peers."""
