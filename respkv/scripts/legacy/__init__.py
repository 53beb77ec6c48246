"""How scripts of entries that the first releases logged are run again.

Those entries hold a script as it was sent, so every replica runs it, and again at each start. What
it does then is what it did when the entry was new: nothing here may change, mistakes included.
Scripts of today run once, on the leader, in `respkv.scripts.engine`; the log holds what they called.
"""
