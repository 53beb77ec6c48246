"""Line editing for `respkv cli`: history, and completion and hints from COMMAND DOCS."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from prompt_toolkit import PromptSession
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document
from prompt_toolkit.filters import is_done
from prompt_toolkit.history import FileHistory
from prompt_toolkit.layout.processors import AfterInput, ConditionalProcessor

from respkv.base.config.tokenizer import split_words, to_bytes, to_text
from respkv.cli.shell.replies import Reply

# Wider than the valid syntax, because a mistyped command has the same password.
_SECRET: Final = re.compile(
    r"(^|\s)(auth2?|setuser)\s|^hello \S+ |^acl .* [<>#!]|://\S*@"
    r"|(config|sentinel) .*(pas|requ|auth|secret)",
    re.IGNORECASE,
)
_NOTHING: Final = Reply(b"_")


def _words(line: str) -> list[str]:
    return list(map(to_text, split_words(to_bytes(line)) or [])) or line.split()


def _text(docs: Reply, field: str) -> str:
    return to_text(docs.fields().get(field, _NOTHING).text)


def _items(docs: Reply, field: str = "arguments") -> tuple[Reply, ...]:
    return docs.fields().get(field, _NOTHING).items


def _syntax(argument: Reply) -> str:
    kind, token = _text(argument, "type"), _text(argument, "token")
    flags = [flag.text for flag in _items(argument, "flags")]
    value = ("|" if kind == "oneof" else " ").join(map(_syntax, _items(argument)))
    if not value and kind != "pure-token":
        value = _text(argument, "display_text") or _text(argument, "name")
    text = f"{token} {value}".strip()
    if b"multiple" in flags:
        text += f" [{text if b'multiple_token' in flags else value} ...]"
    return f"[{text}]" if b"optional" in flags else text


def _tokens(docs: Reply) -> list[str]:
    return [token for each in _items(docs) for token in (_text(each, "token"), *_tokens(each))]


class Commands(Completer):
    """The server's commands."""

    def __init__(self) -> None:
        self.docs: dict[str, Reply] = {}  # by a name such as `GET` or `CONFIG GET`

    def load(self, reply: Reply) -> None:
        """Add the commands of a reply to COMMAND DOCS."""
        for name, docs in reply.fields().items():
            self.docs[name.upper().replace("|", " ")] = docs
            self.load(docs.fields().get("subcommands", _NOTHING))

    def _find(self, words: list[str]) -> tuple[Reply, list[str]]:
        """Return a command's documentation, and its arguments."""
        for count in (2, 1):
            if docs := self.docs.get(" ".join(words[:count]).upper()):
                return docs, words[count:]
        return _NOTHING, []

    def hint(self, line: str) -> str:
        """Return the syntax of the arguments that may follow."""
        docs, typed = self._find(_words(line))
        rest = list(map(_syntax, _items(docs)))
        for _ in typed:
            if rest and not rest[0].startswith("[") and " " not in rest[0]:
                del rest[0]
        return " " * (not line.endswith(" ")) + " ".join(rest)

    def describe(self, words: list[str]) -> str:
        """Return the output of `help`."""
        name, summary = " ".join(words).upper(), _text(self._find(words)[0], "summary")
        if not summary:
            return "Tab completes a command, help COMMAND describes it, and quit ends the shell."
        return f"{name}{self.hint(name)}\n{summary}"

    def get_completions(self, document: Document, _: CompleteEvent) -> Iterator[Completion]:
        """Offer the commands, subcommands or keywords that begin with the last word."""
        before, _space, start = document.current_line_before_cursor.rpartition(" ")
        words = _words(before.upper())
        found = dict.fromkeys(filter(None, _tokens(self._find(words)[0])), "")
        for name, docs in self.docs.items():
            if name.split()[:-1] == words:
                found[name.split()[-1]] = _text(docs, "summary")
        for word, summary in sorted(found.items()):
            if word.startswith(start.upper()):
                yield Completion(word, -len(start), display_meta=summary)


class PrivateHistory(FileHistory):
    """A history without passwords. The shell also works if its file is unusable."""

    def __init__(self, path: str, commands: Commands) -> None:
        super().__init__(path)
        self._commands = commands

    def load_history_strings(self) -> Iterator[str]:
        with suppress(OSError), open(self.filename, encoding="utf-8-sig", errors="replace") as file:
            yield from reversed([line[1:].strip(" \t\n") for line in file if line[0] == "+"])

    def append_string(self, string: str) -> None:
        for line in string.split("\n"):
            if line.strip() and not _SECRET.search(" ".join(_words(line))):
                super().append_string(line)

    def store_string(self, string: str) -> None:
        if _words(string)[0].upper() in self._commands.docs:  # or it may be a mistyped AUTH
            with suppress(OSError, UnicodeError):
                os.close(os.open(self.filename, os.O_CREAT | os.O_WRONLY, 0o600))
                super().store_string(string)


def create_prompt(commands: Commands) -> PromptSession[str]:
    """Return the line editor."""
    path = os.environ.get("RESPKVCLI_HISTFILE", os.path.expanduser("~/.respkv_history"))
    hint = AfterInput(lambda: commands.hint(prompt.default_buffer.text), "fg:ansibrightblack")
    prompt: PromptSession[str] = PromptSession(
        history=PrivateHistory(path, commands),
        completer=commands,
        complete_while_typing=False,
        input_processors=[ConditionalProcessor(hint, ~is_done)],
    )
    return prompt
