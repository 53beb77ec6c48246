"""The `Option` type and the configuration errors."""

from collections.abc import Callable
from typing import Any

from respkv.base.config.tokenizer import split_words, to_bytes, to_text


class ConfigError(Exception):
    """An invalid directive; the message names it and its location."""


class Option:
    """One configuration option. A ValueError from `parse` becomes the error message.

    - `mutable`: CONFIG SET may change the option.
    - `is_shared`: on a node with peers, CONFIG SET changes it on all nodes, through the log. The
      value must then be valid on any machine, and it is stored in snapshots and backups.
    - `affects_clients`: it is not shared, but clients notice if it differs between the nodes.
    - `is_inert`: the value is stored but has no effect.
    - `many`: the option takes any number of words, each passed to `parse` as an argument.
    - `adds`: a repeated line appends to the earlier ones, unless it is empty. For other options the
      last line wins.
    """

    def __init__(
        self,
        name: str,
        default: str,
        parse: Callable[..., Any],
        mutable: bool,
        description: str,
        is_inert: bool = False,
        many: bool = False,
        adds: bool = False,
        is_shared: bool = False,
        affects_clients: bool = False,
    ) -> None:
        self.name = name
        self.default = default
        self.parse = parse
        self.mutable = mutable
        self.description = description
        self.is_inert = is_inert
        self.many = many
        self.adds = adds
        self.is_shared = is_shared
        self.affects_clients = affects_clients

    def value_of(self, words: list[str]) -> Any:
        """Parse a directive's arguments.

        Raises:
            ValueError: there are too many or too few words, or `parse` rejects them.
        """
        if not self.many and not words:
            raise ValueError('the value is missing; write an empty value as ""')
        if not self.many and len(words) > 1:
            raise ValueError(
                "expected one value: quote a value that contains spaces, and put comments on a "
                "line of their own"
            )
        return self.parse(*words)

    def default_value(self) -> Any:
        """Return the parsed default value."""
        return self.value_of(self.words_of(self.default))

    def words_of(self, text: str) -> list[str]:
        """Split a value that was given as a single string into words, as Redis does."""
        if not self.many or not text:
            return [text]
        return list(map(to_text, split_words(to_bytes(text)) or []))


class InvalidArgument(Exception):
    """An option rejects a value; the message is the reason, worded as in Redis."""

    def __init__(self, name: str, why: str) -> None:
        super().__init__(why)
        self.name = name
