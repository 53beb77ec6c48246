"""Redis Sentinel emulation, for clients that discover the master through Sentinels.

Each node acts as a Sentinel for the whole group. It reports the Raft leader as the master, although
followers accept writes too. Clients ask for it by `sentinel-master-name`.
"""
