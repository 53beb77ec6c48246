"""A good and a bad user write shared and separate keys; a model says what an undo must leave."""

import json
import random
from copy import deepcopy

import pytest

from tests.tools.backup.tools import create, quiet_moment
from tests.tools.backup.undoing import logged_in, undo

pytestmark = pytest.mark.system

TAGS = range(12)  # the keys of one atomic write share a tag, and so a slot
SCRIPT = "for _, call in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(call)) end"


class Model:
    """Keys with counters, and what each undo must know: old values, links and conflicts."""

    def __init__(self):
        self.values, self.old, self.links, self.conflicts = {}, {}, [], set()

    def write(self, user, calls):
        before, changed = dict(self.values), set()
        for name, key, *arguments in calls:
            if name == "DEL" and self.values.pop(key, None) is None:
                continue
            if name != "DEL":
                base = self.values.get(key, 0) if name == "INCRBY" else 0
                self.values[key] = base + int(arguments[0])
            changed.add(key)
        if user == "bad":
            self.old = {key: before.get(key) for key in changed} | self.old
            self.links.append(changed)
        else:
            self.conflicts |= {call[1] for call in calls} & self.old.keys()

    def undo(self):
        """Undo, and return the keys that are left alone."""
        left = set(self.conflicts)
        while more := [keys for keys in self.links if keys & left and keys - left]:
            left.update(*more)
        for key in self.old.keys() - left:
            self.values[key] = self.old.pop(key)
        self.values = {key: value for key, value in self.values.items() if value is not None}
        self.links = [keys for keys in self.links if keys & left]
        return left


def write_at_random(rng, model, users, count):
    for _ in range(count):
        name, tag = rng.choice(list(users)), rng.choice(TAGS)
        keys = [f"{{{tag}}}{owner}{number}" for owner in (name, "shared") for number in range(4)]
        calls = [
            rng.choice([("DEL", key), ("SET", key, "7"), *[("INCRBY", key, "3")] * 3])
            for key in rng.choices(keys, [4] * 4 + [1] * 4, k=rng.choice([1, 1, 2, 2, 3]))
        ]
        user, form = users[name], rng.choice(["plain", "transaction", "script"])
        port = rng.choice(user.ports) if user.is_replicated else user.router()(keys[0])
        with user.connect(port) as client:
            if form == "plain":
                client.pipeline(*calls)
            elif form == "transaction":
                assert isinstance(client.pipeline(("MULTI",), *calls, ("EXEC",))[-1], list)
            else:
                assert client.call("EVAL", SCRIPT, "1", keys[0], json.dumps(calls)) is None
        for step in [[call] for call in calls] if form == "plain" else [calls]:
            model.write(name, step)


@pytest.mark.parametrize(
    ("mode", "seed"), [("source", 1), ("source", 2), ("replicated", 3), ("cluster", 4)]
)
def test_every_key_is_as_the_model_says(request, url, mode, seed):
    deployment, rng, model = request.getfixturevalue(mode), random.Random(seed), Model()
    users = {name: logged_in(deployment, name) for name in ("good", "bad")}
    for user in users.values():
        user.is_replicated = mode == "replicated"
    write_at_random(rng, model, users, 100)
    model.old, model.links, model.conflicts = {}, [], set()
    since = quiet_moment()
    write_at_random(rng, model, users, 100)
    create(url, deployment)
    for _ in range(2):
        write_at_random(rng, model, users, 50)  # which the backup lacks
        before = deepcopy(model)
        left = model.undo()
        result = undo(deployment, url, since)
        assert {each["key"] for each in result["conflicts"]} == left
        assert left
        assert result["restored"] + result["deleted"] == len(
            [key for key in before.old if before.values.get(key) != model.values.get(key)]
        )
        found = {key.decode(): int(each[1]) for (_, key), each in deployment.state().keys.items()}
        assert found == model.values
