"""The frozen script engine that replays log entries of release 0.1.0.

Those entries hold the script itself, so every replica runs it, and runs it again at each start.
Replay must reproduce the original result: behaviour here must never change, bugs included. Current
scripts run once, on the leader, in `respkv.data.scripts.engine`, and the log holds their effects.
"""
