"""What the programs for cluster mode share. Their arguments are a victim, and each PORT:PID."""

import os
import signal
import sys
from contextlib import suppress

from redis.backoff import ConstantBackoff
from redis.cluster import RedisCluster
from redis.retry import Retry
from redisvl.exceptions import RedisSearchError

KILLS_DEFAULT = sys.argv[1] == "default"
PIDS = dict([map(int, each.split(":")) for each in sys.argv[2:]])


def connect():
    """Return redis-py's cluster client, with enough retries for an election."""
    retry = Retry(ConstantBackoff(0.5), 40)
    return RedisCluster("127.0.0.1", min(PIDS), retry=retry, protocol=2)  # RedisVL needs RESP2


def kill_leader(client, search):
    """Kill a node, which leads a third of the slots.

    RedisVL sends every search to the client's default node, and does not retry it. If that is the
    victim, searches fail until the client has a slot map without it.
    """
    default = client.get_default_node().port
    os.kill(PIDS[default if KILLS_DEFAULT else min(PIDS.keys() - {default})], signal.SIGKILL)
    while KILLS_DEFAULT and client.get_default_node().port == default:  # the test has a timeout
        with suppress(RedisSearchError):
            search()
