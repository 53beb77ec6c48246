"""Good and bad users share strings, hashes and sorted sets; a model says what `--replay` leaves."""

import json
import random
from contextlib import ExitStack, suppress
from copy import deepcopy

import pytest

from tests.tools.backup.tools import create, quiet_moment
from tests.tools.backup.undoing import logged_in, repeating, replay

SCRIPT = "for _, call in ipairs(cjson.decode(ARGV[1])) do redis.pcall(unpack(call)) end"
KINDS = {"string": "INCRBY", "hash": "HINCRBY", "zset": "ZINCRBY"}
INCREMENTS = {
    **dict.fromkeys(["INCR", "DECR", "INCRBY", "DECRBY", "INCRBYFLOAT"], "string"),
    **dict.fromkeys(["HINCRBY", "HINCRBYFLOAT"], "hash"),
    "ZINCRBY": "zset",
}
FAR = 4_000_000_000_000  # a deadline that does not pass
PATTERN = "*[^x]"  # the keys that end with x are not replayed


class Failed(Exception):
    """A command has replied with an error."""


def apply(state, name, *arguments):
    """Return a key's state after a command: None, or its type, numbers by field, and deadline."""
    if name == "DEL":
        return None
    if name == "SET":
        return "string", {"": float(arguments[0])}, None
    if name == "PEXPIREAT":
        return state and (*state[:2], int(arguments[0]))
    kind = INCREMENTS.get(name) or {"HSET": "hash", "ZADD": "zset"}[name]
    found, numbers, deadline = state or (kind, {}, None)
    words = {"string": ("", *arguments, "1"), "hash": arguments, "zset": arguments[::-1]}[kind]
    field, number = words[0], float(words[1]) * (-1 if name.startswith("DECR") else 1)
    old = numbers.get(field, 0.0) if name in INCREMENTS else 0.0
    if found != kind or not (old.is_integer() or kind == "zset" or name.endswith("FLOAT")):
        raise Failed
    return kind, numbers | {field: old + number}, deadline


class Model:
    """The keys as they are, and the damaged ones as they would be without the bad user."""

    def __init__(self):
        self.states, self.repaired, self.links, self.conflicts = {}, {}, [], set()

    def write(self, user, calls):
        changed = set()
        for name, key, *arguments in calls:
            before, has_failed = self.states.get(key), False
            try:
                self.states[key] = apply(before, name, *arguments)
            except Failed:
                has_failed = True
            if user == "bad":
                is_silent = before == self.states.get(key) and (not before or name[0] == "Z")
                if not (has_failed or is_silent):
                    self.repaired.setdefault(key, before)
                    changed.add(key)
            elif key in self.repaired and name in INCREMENTS and not key.endswith("x"):
                try:
                    self.repaired[key] = apply(self.repaired[key], name, *arguments)
                except Failed:
                    has_failed = True
                self.conflicts |= {key} if has_failed else set()
            elif key in self.repaired and not has_failed:
                self.conflicts.add(key)
        self.links.append(changed)

    def undo(self):
        """Undo, and return the keys that are left alone."""
        left = set(self.conflicts)
        while more := [keys for keys in self.links if keys & left and keys - left]:
            left.update(*more)
        for key in self.repaired.keys() - left:
            self.states[key] = self.repaired.pop(key)
        self.links = [keys for keys in self.links if keys & left]
        return left

    def harmless_increments(self):
        """Return calls that cause no conflict, and have one result before and after an undo."""
        calls = []
        for key in sorted(self.repaired):
            kind, probe = key.split(":")[1], deepcopy(self)
            call = [KINDS[kind], key, *{"string": "2", "hash": "a2", "zset": "2a"}[kind]]
            probe.write("good", [call])
            with suppress(Failed):
                apply(self.states[key], call[0], *call[2:])
                calls += [call] if key not in probe.conflicts else []
        return calls


def random_call(rng, user, tag):
    kind = rng.choice(list(KINDS))
    key = f"{{{tag}}}:{kind}:{rng.choices('abx', [5, 5, 1])[0]}"
    kind = rng.choice(list(KINDS)) if rng.random() < 0.02 else kind
    field, whole, half = rng.choice("ab"), str(rng.randrange(-9, 10)), f"{rng.randrange(9)}.5"
    increments = {
        "string": [["INCR"], ["DECR"], ["INCRBY", whole], ["DECRBY", whole]] * 4
        + [["INCRBYFLOAT", half], ["INCRBYFLOAT", whole]],
        "hash": [["HINCRBY", field, whole], ["HINCRBYFLOAT", "c", half]],
        "zset": [["ZINCRBY", whole, field], ["ZINCRBY", half, field]],
    }
    replacing = {
        "string": ["SET", whole],
        "hash": ["HSET", field, whole],
        "zset": ["ZADD", half, field],
    }
    others = [replacing[kind]] * 2 + [["DEL"], ["PEXPIREAT", str(FAR + rng.randrange(9))]]
    is_increment = rng.random() < (0.4 if user == "bad" else 0.93)
    name, *arguments = rng.choice(increments[kind] if is_increment else others)
    return [name, key, *arguments]


def write_at_random(rng, model, client_of, tags, users):
    for user in users:
        tag, form = rng.randrange(tags), rng.choice(["plain", "transaction", "script"])
        calls = [random_call(rng, user, tag) for _ in range(rng.choice([1, 1, 2, 3]))]
        client = client_of(user, calls[0][1], rng)
        if form == "plain":
            client.pipeline(*calls)
        elif form == "transaction":
            assert isinstance(client.pipeline("MULTI", *calls, "EXEC")[-1], list)
        else:
            assert client.call("EVAL", SCRIPT, "1", calls[0][1], json.dumps(calls)) is None
        for step in [[call] for call in calls] if form == "plain" else [calls]:
            model.write(user, step)


def states_of(deployment):
    states = {}
    for (_, key), (kind, value, deadline) in deployment.state().keys.items():
        if kind == b"zset":
            value = dict(zip(value[::2], value[1::2], strict=True))
        pairs = [(b"", value)] if kind == b"string" else value.items()
        numbers = {field.decode(): float(number) for field, number in pairs}
        states[key.decode()] = kind.decode(), numbers, deadline
    return states


@pytest.mark.parametrize(
    ("mode", "seed", "tags", "runs"),
    [
        ("source", 1, 4, 1),
        *[pytest.param("source", seed, 12, 3, marks=pytest.mark.slow) for seed in range(2, 12)],
        *[
            pytest.param(mode, seed, 12, 3, marks=pytest.mark.system)
            for mode in ("replicated", "cluster")
            for seed in (12, 13)
        ],
    ],
)
def test_every_key_is_as_the_model_says(request, url, mode, seed, tags, runs):
    deployment, rng, model = request.getfixturevalue(mode), random.Random(seed), Model()
    port_of, clients, replayed = deployment.router(), {}, 0

    def client_of(user, key, rng):
        return clients[user, rng.choice(deployment.ports) if mode == "replicated" else port_of(key)]

    with ExitStack() as stack:
        for name in ("good", "bad"):
            user = logged_in(deployment, name)
            clients |= {(name, at): stack.enter_context(user.connect(at)) for at in user.ports}
        write_at_random(rng, model, client_of, tags, ["good"] * 8 * tags)
        since = quiet_moment()
        create(url, deployment)
        for _ in range(runs):
            users = rng.choices(["good", "bad"], [3, 1], k=12 * tags)
            write_at_random(rng, model, client_of, tags, users)
            calls, writer_rng = model.harmless_increments(), random.Random(rng.random())

            def increment(calls=calls, rng=writer_rng):
                call = rng.choice(calls)
                assert not isinstance(client_of("good", call[1], rng).call(*call), Exception)
                model.write("good", [call])

            with repeating(increment, seconds=0.003):
                result = replay(deployment, url, since, "--pause", match=PATTERN)
            left = model.undo()
            assert {each["key"] for each in result["conflicts"]} == left
            assert states_of(deployment) == {key: at for key, at in model.states.items() if at}
            replayed += result["replayed"]
    assert left
    assert replayed
