"""Writers that load a standalone server and record which writes were acknowledged.

They use raw connections and never retry. Each key is written once. An acknowledged key must exist
after every later crash. A key with an unknown outcome may exist or not, but must then stay as the
next read finds it.
"""

from dataclasses import dataclass, field

from tests.harness.async_client import Connection

TRANSACTION_EVERY = 8  # writes
KEYS_PER_READ = 1000
# Each transaction adds its key to a collection of each type: the command for that, and to read all.
COLLECTIONS = {
    b"RPUSH list %b": b"LRANGE list 0 -1",
    b"HSETEX hash EX 86400 FIELDS 1 %b value": b"HKEYS hash",
    b"SADD set %b": b"SMEMBERS set",
    b"ZADD zset 0 %b": b"ZRANGE zset 0 -1",
    b"XADD stream * key %b": b"XRANGE stream - +",
}


@dataclass
class WriteOutcomes:
    """The keys of all writers, by the outcome of their write."""

    acknowledged: set[bytes] = field(default_factory=set)
    unknown: set[bytes] = field(default_factory=set)
    # Had an unknown outcome, then was read as absent
    absent: set[bytes] = field(default_factory=set)


@dataclass
class Verdict:
    """The violations that were found on a recovered server."""

    lost: int = 0
    revived: int = 0  # absent earlier, present now
    torn: int = 0  # counters and collections that disagree with the keys of the same transactions


def value_of(key: bytes) -> bytes:
    """Return the one value that is ever written to a key."""
    return b"value of " + key + b" " * 40


async def write(port: int, name: bytes, outcomes: WriteOutcomes) -> None:
    """Write until the connection breaks; `name` is the prefix of this writer's keys."""
    client = await Connection.open(port)
    number = 0
    try:
        while True:
            number += 1
            key = b"%b:%d" % (name, number)
            commands = [[b"SET", key, value_of(key)]]
            if number % TRANSACTION_EVERY == 0:
                key = b"%b:in-transaction:%d" % (name, number)
                commands = [[b"MULTI"], [b"SET", key, value_of(key)], [b"INCR", name]]
                commands += [*[(add % key).split() for add in COLLECTIONS], [b"EXEC"]]
            outcomes.unknown.add(key)
            reply = (await client.call(*commands))[-1]
            assert reply == b"OK" or isinstance(reply, list), reply
            outcomes.unknown.remove(key)
            outcomes.acknowledged.add(key)
    except OSError:
        pass
    finally:
        client.close()


async def judge(port: int, outcomes: WriteOutcomes) -> Verdict:
    """Compare the server's keys with the recorded outcomes, and resolve the unknown ones."""
    client = await Connection.open(port)
    verdict = Verdict()
    in_transactions: dict[bytes, int] = {}
    keys = [*outcomes.acknowledged, *outcomes.unknown, *outcomes.absent]
    for at in range(0, len(keys), KEYS_PER_READ):
        chunk = keys[at : at + KEYS_PER_READ]
        values = (await client.call([b"MGET", *chunk]))[0]
        assert isinstance(values, list)
        for key, value in zip(chunk, values, strict=True):
            is_present = value == value_of(key)
            if key in outcomes.acknowledged:
                verdict.lost += not is_present
            elif key in outcomes.absent:
                verdict.revived += is_present
            elif is_present:
                outcomes.acknowledged.add(key)
            else:
                outcomes.absent.add(key)
            name, in_transaction, _ = key.partition(b":in-transaction:")
            if in_transaction:
                in_transactions[name] = in_transactions.get(name, 0) + is_present
    outcomes.unknown.clear()
    for name, expected in in_transactions.items():
        counted = (await client.call([b"GET", name]))[0]
        verdict.torn += int(counted or 0) != expected  # type: ignore[call-overload]
    added = sorted(key for key in outcomes.acknowledged if b":in-transaction:" in key)
    for reply in await client.call(*map(bytes.split, COLLECTIONS.values())):
        verdict.torn += sorted(at[1][1] if isinstance(at, list) else at for at in reply) != added
    client.close()
    return verdict
