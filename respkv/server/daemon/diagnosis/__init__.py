"""HOTKEYS, and the report from which `respkv top` is built."""
