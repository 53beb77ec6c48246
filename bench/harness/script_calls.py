"""Builds redis-benchmark arguments that send a command directly or through a script."""

import hashlib
from dataclasses import dataclass

KEYS = 10_000
KEY = "key:__rand_int__"  # These are the keys that `client.fill` sets.
VALUE = "x" * 64
RANDOM = ["-r", str(KEYS)]  # the range of __rand_int__
EVALSHA, FCALL = "EVALSHA", "FCALL"


@dataclass(frozen=True)
class Call:
    """A single-key command."""

    name: str
    arguments: tuple[str, ...] = ()  # after the key

    @property
    def script(self) -> str:
        """A script that does nothing but call the command."""
        argv = [f"'{self.name}'", "KEYS[1]"]
        argv += [f"ARGV[{index}]" for index in range(1, len(self.arguments) + 1)]
        return f"return redis.call({', '.join(argv)})"

    @property
    def library(self) -> str:
        """A library with the script as its function; both are named after the command."""
        function = f"function(KEYS, ARGV) {self.script} end"
        return f"#!lua name={self.name}\nredis.register_function('{self.name}', {function})"

    def plain(self) -> list[str]:
        """Return the plain command, on a random key."""
        return [self.name, KEY, *self.arguments]

    def scripted(self, form: str) -> list[str]:
        """Return EVALSHA or FCALL of the script."""
        digest = hashlib.sha1(self.script.encode()).hexdigest()
        target = {EVALSHA: digest, FCALL: self.name}[form]
        return [form, target, "1", KEY, *self.arguments]


GET = Call("GET")
SET = Call("SET", (VALUE,))
