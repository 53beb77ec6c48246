"""One command, sent as such and called by a script, as redis-benchmark is told to send it."""

import hashlib
from dataclasses import dataclass

KEYS = 10_000
VALUE = "x" * 64
RANDOM = ["-r", str(KEYS)]  # which __rand_int__ is drawn from
EVAL, EVALSHA, FCALL = "EVAL", "EVALSHA", "FCALL"


@dataclass(frozen=True)
class Call:
    """A command of one key."""

    name: str
    arguments: tuple[str, ...] = ()  # after the key

    @property
    def script(self) -> str:
        """A script that only calls it."""
        words = [f"'{self.name}'", "KEYS[1]"]
        words += [f"ARGV[{place}]" for place in range(1, len(self.arguments) + 1)]
        return f"return redis.call({', '.join(words)})"

    @property
    def library(self) -> str:
        """A library with the script as a function; both have the command's name."""
        function = f"function(KEYS, ARGV) {self.script} end"
        return f"#!lua name={self.name}\nredis.register_function('{self.name}', {function})"

    def alone(self, tag: str = "key") -> list[str]:
        """Return the command as such, of a random key."""
        return [self.name, _key(tag), *self.arguments]

    def by(self, form: str, tag: str = "key") -> list[str]:
        """Return EVAL, EVALSHA or FCALL of the script."""
        digest = hashlib.sha1(self.script.encode()).hexdigest()
        text = {EVAL: self.script, EVALSHA: digest, FCALL: self.name}[form]
        return [form, text, "1", _key(tag), *self.arguments]


GET = Call("GET")
SET = Call("SET", (VALUE,))


def _key(tag: str) -> str:
    return f"{tag}:__rand_int__"  # what `client.fill` sets, if the tag is "key"
