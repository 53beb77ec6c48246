"""One directive of the configuration."""

from collections.abc import Callable
from typing import Any

from respkv.config.tokenizer import split_words, to_bytes, to_text


class ConfigError(Exception):
    """A directive that cannot be accepted; the text names it and where it was found."""


class Option:
    """One option: if `parse` raises a ValueError, its text is the answer.

    `mutable`: CONFIG SET may change it. `is_kept`: it does nothing here, and is only kept. `many`:
    it takes any number of words, each passed to `parse` as an argument; others take one. `adds`: a
    further line adds to the ones before it, unless it is empty; other options take the last line.
    """

    def __init__(
        self,
        name: str,
        default: str,
        parse: Callable[..., Any],
        mutable: bool,
        text: str,
        is_kept: bool = False,
        many: bool = False,
        adds: bool = False,
    ) -> None:
        self.name = name
        self.default = default
        self.parse = parse
        self.mutable = mutable
        self.text = text
        self.is_kept = is_kept
        self.many = many
        self.adds = adds

    def value_of(self, words: list[str]) -> Any:
        """Return the value that a directive's words stand for.

        Raises:
            ValueError: there are too many or too few words, or `parse` refuses them.
        """
        if not self.many and not words:
            raise ValueError('its value is missing; an empty one is written ""')
        if not self.many and len(words) > 1:
            raise ValueError(
                "it takes one value: write one with blanks in quotes, and a comment in a line of "
                "its own"
            )
        return self.parse(*words)

    def default_value(self) -> Any:
        """Return the value that holds if no directive sets another."""
        return self.value_of(self.words_of(self.default))

    def words_of(self, text: str) -> list[str]:
        """Split a value that was given as a single text into words, as Redis does."""
        if not self.many or not text:
            return [text]
        return list(map(to_text, split_words(to_bytes(text)) or []))


class InvalidArgument(Exception):
    """An option does not accept this text; the error says why in Redis' words."""

    def __init__(self, name: str, why: str) -> None:
        super().__init__(why)
        self.name = name
