"""Checks that the installed respkv is compiled, and keeps acknowledged writes through a failover."""

import sys
from pathlib import Path

import respkv

assert Path(respkv.__file__).is_relative_to(sys.prefix), f"not installed: {respkv.__file__}"
assert respkv.is_compiled, "the wheel is not compiled"

with respkv.Cluster(nodes=3) as cluster:
    client = cluster.connect()
    for _ in range(100):
        client.incr("counter")
    killed = cluster.kill_leader_of("counter")
    assert cluster.leader_of("counter").number != killed.number
    # A script also needs the package's Lua files.
    assert client.eval("return redis.call('INCR', KEYS[1])", 1, "counter") == 101
print(f"respkv {respkv.__version__} is compiled, and kept its writes through a failover")
