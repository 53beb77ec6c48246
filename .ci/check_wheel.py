"""Checks that the installed respkv keeps acknowledged writes through a failover.

It must be compiled, unless the argument is `interpreted`.
"""

import sys
from pathlib import Path

import respkv

assert Path(respkv.__file__).is_relative_to(sys.prefix), f"not installed: {respkv.__file__}"
kind = sys.argv[1] if sys.argv[1:] else "compiled"
assert respkv.is_compiled == (kind == "compiled"), f"the wheel is not {kind}"

with respkv.Cluster(nodes=3) as cluster:
    client = cluster.connect()
    for _ in range(100):
        client.incr("counter")
    killed = cluster.kill_leader_of("counter")
    assert cluster.leader_of("counter").number != killed.number
    # A script also needs the package's Lua files.
    assert client.eval("return redis.call('INCR', KEYS[1])", 1, "counter") == 101
    accelerator = client.info(target_nodes="random")["lua_accelerator"]
    assert accelerator == ("on" if kind == "compiled" else "not_built"), accelerator
print(f"respkv {respkv.__version__} is {kind}, and kept its writes through a failover")
