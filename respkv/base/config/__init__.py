"""The server configuration.

`options.py` declares the options, and `inert_directives.py` the Redis options that have no effect
here. A value comes from the default, RESPKV_DEFAULTS, the file, the environment
(`RESPKV_MAXCLIENTS`) or the command line; later sources win. CONFIG SET changes values at run time.
"""

import os
import re
from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Any, Final

from respkv.base.config.default_user import default_password
from respkv.base.config.file import Line, Reader
from respkv.base.config.ignored_directives import IGNORED, is_ignored
from respkv.base.config.newer_values import substituted
from respkv.base.config.option import ConfigError, InvalidArgument, Option
from respkv.base.config.options import ALIASES, OPTIONS, UNLISTED
from respkv.base.config.parsers import BufferLimit, shown_address
from respkv.base.config.secrets import HIDDEN, SECRETS, read_secret, secret_file, whitespace_warning
from respkv.base.config.tokenizer import quoted_word, to_bytes
from respkv.base.config.unsupported_directives import (
    BUS_PROTECTION,
    ONLY_DEFAULT,
    REFUSED,
    UNPROTECTED_BUS,
    ignored_module,
    module_directives,
    module_setting,
)

__all__ = [
    "BufferLimit",
    "Config",
    "ConfigError",
    "InvalidArgument",
    "is_directive",
    "option_of",
    "read_config",
    "text_of",
]


def option_of(name: str) -> Option | None:
    """Return the option with this name or legacy alias, ignoring case."""
    name = name.lower()
    return OPTIONS.get(ALIASES.get(name, name))


def is_directive(name: str) -> bool:
    """Return whether `name` is a known directive, including ignored and refused ones."""
    name = name.lower()
    if option_of(name) is not None or name == "user" or is_ignored(name):
        return True
    return (REFUSED.get(name) or module_setting(name)) is not None


def text_of(value: Any) -> str:
    """Return an option's parsed value in CONFIG SET syntax."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, tuple):
        return ",".join([shown_address(host, port) for host, port in value])
    if isinstance(value, dict):
        return " ".join(
            f"{class_} {limit.hard} {limit.soft} {limit.seconds}" for class_, limit in value.items()
        )
    return str(value)


# Characters that are probably a mistake. Redis accepts them as they are, and so does this server.
_DOUBTFUL: Final = {
    "typographic quotes in it, which are part of it": re.compile("[\u2018-\u201f\xab\xbb]"),
    "Unicode spaces in it, which do not separate arguments": re.compile(
        "[\xa0\u2000-\u200d\u202f\u3000\ufeff]"
    ),
    "invalid UTF-8 in it: clients must send the same bytes": re.compile("[\udc80-\udcff]"),
}


class Config:
    """The current option values, indexed by directive name."""

    def __init__(self) -> None:
        self._texts = {option.name: option.default for option in OPTIONS.values()}
        self._values = {option.name: option.default_value() for option in OPTIONS.values()}
        self.path: str | None = None  # the file that the options were read from
        self.included: set[str] = set()  # options set in files that the main file includes
        self.hidden: dict[str, str] = {}  # secrets read from a secret file or the environment
        self.user_lines: list[Line] = []  # `is_included`: anywhere but in the main file
        self.declares_users = False  # False if the only `user` line just sets a password
        self.given: set[str] = set()  # options that some source has set, even to the default
        self.given_after_file: set[str] = set()  # those that the environment or a flag has set
        self.derived: dict[str, str] = {}  # defaults that follow from this machine's memory
        self.set_at_run_time: set[str] = set()  # options that CONFIG SET has set on this node
        self.configured: dict[str, str] = {}  # the shared options among them, with their values
        # The hash of the requirepass that the log holds, or b"" for none, while that is in effect.
        # The option itself is then empty, unless this node knows the password.
        self.shared_password: bytes | None = None
        self._protects_bus_at = ""  # where `cluster-bus-port-protected-mode` is turned on
        self._warnings: list[str] = []
        self._ignored: dict[str, None] = {}  # ordered set of ignored options to log
        self._reported: set[str] = set()

    def __getitem__(self, name: str) -> Any:
        """Return the parsed value of a directive."""
        return self._values[name]

    def set(self, name: str, text: str, where: str) -> None:
        """Apply one directive whose arguments are a single string, as on a command line.

        Raises:
            ConfigError: the directive is unknown or its argument invalid; the message names
                `where`.
        """
        self.read([name, text], where)

    def read(self, words: list[str], where: str) -> None:
        """Apply one directive, with the rules of a configuration file.

        Raises:
            ConfigError: the directive is unknown or its arguments invalid; the message names
                `where`.
        """
        name, arguments = words[0].lower(), words[1:]
        if name == "user":
            whole = arguments[0].split() if len(arguments) == 1 else arguments
            self.add_user(Line(where, [name, *whole], is_included=True))
            return
        option = option_of(name)
        if option is None:
            self._read_unknown(name, arguments, where)
            return
        if option.many and len(arguments) == 1:
            arguments = option.words_of(arguments[0])
        if option.adds and arguments != [""]:
            arguments = [*self.text(option.name).split(), *arguments]
        given, arguments = arguments, substituted(option.name, arguments)
        if arguments != given:
            self._warnings.append(
                f"{where}: '{name} {' '.join(given)}' is not supported; using '{' '.join(arguments)}'"
            )
        try:
            value = option.value_of(arguments)
        except ValueError as error:
            raise ConfigError(f"{where}: '{name}': {error}") from None
        self._store({option: self._completed(option, value)}, {option: " ".join(arguments)})
        self.given.add(option.name)
        self.note_configured(option.name)

    def derive_default(self, name: str, size: int) -> None:
        """Use `size` for an option that nobody has set.

        CONFIG REWRITE does not store such a value.
        """
        if name not in self.given and name not in self.set_at_run_time and size != self[name]:
            self.apply([(OPTIONS[name], str(size))])
            self.derived[name] = self.text(name)

    def note_configured(self, name: str) -> None:
        """Record that the next start will read an option's current value from its sources."""
        if OPTIONS[name].is_shared:
            self.configured[name] = self.unredacted_text(name)

    @property
    def password_hash(self) -> bytes:
        """The SHA-256 of the requirepass in effect, in hexadecimal; empty if there is none."""
        if self.shared_password is not None:
            return self.shared_password
        password = to_bytes(self["requirepass"])
        return sha256(password).hexdigest().encode() if password else b""

    @property
    def has_own_password(self) -> bool:
        """Whether this node has a requirepass of its own, even if a shared one replaces it."""
        if self.shared_password is None:
            return bool(self["requirepass"])
        return bool(self.configured.get("requirepass"))

    @property
    def not_rewritten(self) -> list[str]:
        """The options that CONFIG REWRITE leaves alone: hidden secrets, and an unknown password."""
        is_unknown = bool(self.shared_password) and not self["requirepass"]
        return [*self.hidden, *["requirepass"] * is_unknown]

    @property
    def acl_path(self) -> str:
        """The absolute path of `aclfile`. As in Redis, it is relative to `dir` if that was set."""
        directory: str = self["dir"] if "dir" in self.given else ""
        return os.path.abspath(os.path.join(directory, self["aclfile"]))

    def tls_path(self, name: str) -> str:
        """Return the path that a TLS option names; empty if the option is not set.

        A relative path starts at the working directory or, as in Redis, at `dir` if only that has
        the file.
        """
        path: str = self[name]
        in_directory = os.path.join(self["dir"], path)
        is_there = path and not os.path.exists(path) and os.path.exists(in_directory)
        return in_directory if is_there else path

    @property
    def grants_all_channels(self) -> bool:
        """Whether new ACL users may access all channels, as in Redis 6."""
        return bool(self["acl-pubsub-default"] == "allchannels")

    @property
    def rewrites_users(self) -> bool:
        """Whether CONFIG REWRITE writes the users: only where the main file alone declares them."""
        is_elsewhere = any([line.is_included for line in self.user_lines])
        return self.declares_users and self.path is not None and not is_elsewhere

    def add_user(self, line: Line) -> None:
        """Record a `user` line without interpreting its rules.

        Raises:
            ConfigError: the user is already declared.
        """
        for other in self.user_lines:
            if other.words[1:2] == line.words[1:2]:
                raise ConfigError(f"{line.where}: this user is already declared at {other.where}")
        self.user_lines.append(line)

    def read_users(self) -> None:
        """Interpret the `user` lines, once all options are known.

        Raises:
            ConfigError: other options contradict them.
        """
        if not self.user_lines:
            return
        first, *others = self.user_lines
        if self["aclfile"]:
            raise ConfigError(
                f"{first.where}: user lines cannot be combined with aclfile; move this line to the "
                "ACL file"
            )
        password = None
        if not (others or first.is_included):
            try:
                password = default_password(first.words[1:], self["requirepass"])
            except ValueError as error:
                raise ConfigError(f"{first.where}: 'user': {error}") from None
        if password is None:
            self.declares_users = True
        else:
            self.set("requirepass", password, first.where)

    def read_secrets(self) -> None:
        """Load the secrets that are stored in separate files.

        Raises:
            ConfigError: a secret is also set directly, or its file is invalid.
        """
        for name in SECRETS:
            path = secret_file(name, self._values[f"{name}-file"])
            if path and self._values[name]:
                raise ConfigError(f"{name} is set both directly and in {path}: remove one of them")
            if path:
                try:
                    self._values[name] = read_secret(path)
                except ConfigError as error:
                    raise ConfigError(f"{name}-file {error}") from None
                if warning := whitespace_warning(path, self._values[name]):
                    self._warnings.append(f"{name}-file {warning}")
                self.hide(name)
                self.note_configured(name)

    def check_bus_protection(self) -> None:
        """Check `cluster-bus-port-protected-mode`, once the secrets are known.

        Raises:
            ConfigError: it is on, but other nodes need not prove a secret.
        """
        is_protected = self["cluster-secret"] and not self["cluster-secret-optional"]
        if self._protects_bus_at and not is_protected:
            raise ConfigError(f"{self._protects_bus_at}: '{BUS_PROTECTION}': {UNPROTECTED_BUS}")

    def hide(self, name: str) -> None:
        """Keep an option's value out of CONFIG GET, and the option out of CONFIG REWRITE."""
        self.hidden[name] = self._values[name]

    def warn_suspicious_characters(self, line: Line) -> None:
        """Warn of characters in a directive's value that are probably a mistake."""
        for name, found in _DOUBTFUL.items():
            if found.search("".join(line.words[1:])):
                self._warnings.append(f"{line.where}: the value of '{line.words[0]}' has {name}")

    def _read_unknown(self, name: str, arguments: list[str], where: str) -> None:
        if name == BUS_PROTECTION:
            self._protects_bus_at = "" if list(map(str.lower, arguments)) == ["no"] else where
            return
        if is_ignored(name):
            if name in ONLY_DEFAULT and list(map(str.lower, arguments)) != IGNORED[name]:
                raise ConfigError(f"{where}: {name!a}: {ONLY_DEFAULT[name]}")
            if arguments != IGNORED.get(name):
                self._ignored[name] = None
            return
        if name == "loadmodule" and arguments and (warning := ignored_module(arguments[0])):
            self._warnings.append(f"{where}: {warning}")
            for words in module_directives(arguments[0], arguments[1:]):
                self.read(words, where)
            return
        why = REFUSED.get(name) or module_setting(name)
        if why is None:
            from difflib import get_close_matches

            similar = get_close_matches(name, OPTIONS, n=1, cutoff=0.7)
            advice = f"did you mean '{similar[0]}'?" if similar else "see respkv server --help"
            why = f"unknown directive; {advice}"
            known = re.match("[a-z0-9_-]*", name)
            if known and option_of(known[0]):
                why = "a space must separate a directive from its value"
        raise ConfigError(f"{where}: {name!a}: {why}")

    def parse(self, changes: list[tuple[Option, str]]) -> dict[Option, Any]:
        """Return the values that these changes would set, with the rules of CONFIG SET.

        Raises:
            InvalidArgument: an option rejects its value.
        """
        values: dict[Option, Any] = {}
        for option, text in changes:
            words = text.split(" ") if option.many and text else [text] * (not option.many)
            try:
                values[option] = self._completed(option, option.value_of(words))
            except ValueError as error:
                raise InvalidArgument(option.name, str(error)) from None
        return values

    def apply(self, changes: list[tuple[Option, str]]) -> None:
        """Apply all of these changes or none, with the rules of CONFIG SET.

        Raises:
            InvalidArgument: an option rejects its value.
        """
        self._store(self.parse(changes), dict(changes))

    def check_replicas(self, changes: dict[str, Any], voters: int = 0) -> None:
        """Check that every quorum satisfies `min-replicas-to-write` after these changes.

        `voters` is the number of nodes in replicated mode, and 0 in the other modes.

        Raises:
            InvalidArgument: a quorum has fewer replicas than that.
        """
        values = {**self._values, **changes} if changes else self._values
        others = (values["cluster-replication-factor"] if self["cluster-enabled"] else voters) // 2
        if values["min-replicas-max-lag"] and values["min-replicas-to-write"] > others:
            reason = "must be 0 in standalone mode, which has no replicas"
            if voters or self["cluster-enabled"]:
                reason = (
                    f"must be at most {others}, the number of other nodes that hold a write when "
                    "it is acknowledged"
                )
            raise InvalidArgument("min-replicas-to-write", reason)

    def _completed(self, option: Option, value: Any) -> Any:
        """Add the current limits of the client classes that a value does not name."""
        return {**self._values[option.name], **value} if isinstance(value, dict) else value

    def _store(self, values: dict[Option, Any], texts: dict[Option, str]) -> None:
        for option, value in values.items():
            name = option.name
            self._values[name] = value
            self._texts[name] = texts[option]
            if name == "requirepass":
                self.shared_password = None
            if option.is_inert:
                self._ignored[name] = None

    def pop_warnings(self) -> list[str]:
        """Return and clear pending log warnings; each ignored option is reported only once."""
        warnings, self._warnings = self._warnings, []
        names = [
            name
            for name in self._ignored
            if name not in self._reported
            and (name not in OPTIONS or self[name] != OPTIONS[name].default_value())
        ]
        self._reported.update(names)
        self._ignored.clear()
        if names:
            warnings.append(f"these options are ignored: {', '.join(names)}")
        return warnings

    def matching(
        self, patterns: list[bytes], matcher: Callable[[bytes], Callable[[bytes], object]]
    ) -> dict[str, str]:
        """Return the names and values of the directives that match CONFIG GET patterns.

        A name without wildcards is returned in the case in which it was requested. `matcher`
        compiles a glob pattern into a predicate.
        """
        found: dict[str, str] = {}
        for pattern in dict.fromkeys(patterns):
            if not any([character in pattern for character in (b"*", b"?", b"[")]):
                name = pattern.decode(errors="replace")
                option = option_of(name)
                if option is not None:
                    found.setdefault(name, self._reported_text(option.name))
                continue
            matches = matcher(pattern.lower())
            for name in (*OPTIONS, *ALIASES):
                if name not in found and name not in UNLISTED and matches(name.encode()):
                    found[name] = self._reported_text(ALIASES.get(name, name))
        return found

    def visible_secrets(self) -> list[str]:
        """Return the names and aliases under which CONFIG GET would show a secret."""
        names = [name for name in HIDDEN if self.text(name)]
        return [*names, *[alias for alias, name in ALIASES.items() if name in names]]

    def _reported_text(self, name: str) -> str:
        """Redis and Valkey omit the event class n after A, although it is in effect."""
        text = self.text(name)
        return text.replace("An", "A") if name == "notify-keyspace-events" else text

    def text(self, name: str) -> str:
        """Return a directive's value as CONFIG GET prints it; empty for a hidden secret."""
        text = self.unredacted_text(name)
        return "" if text == self.hidden.get(name) else text

    def unredacted_text(self, name: str) -> str:
        """Return a directive's value in CONFIG SET syntax, even if it is a hidden secret."""
        return text_of(self._values[name])

    def line(self, name: str) -> str:
        """Return the configuration file's line that sets an option to its current value."""
        if name == "dir":  # absolute, so that the next start finds it from anywhere
            return f"{name} {quoted_word(os.path.abspath(self._values[name]))}"
        if OPTIONS[name].many:
            return " ".join([name, *map(quoted_word, self.text(name).split(" "))])
        return f"{name} {quoted_word(self._texts[name])}"


def read_config(
    path: str | None,
    flags: Sequence[Sequence[str]],
    defaults: Sequence[Sequence[str]] = (),
    membership_file: str = "",
) -> Config:
    """Return the options set by `defaults`, the file, the environment and the command line.

    Later ones win. `flags` holds the words of each option on the command line.
    `membership_file` is the name of the file that a member of a cluster has in its `dir`.

    Raises:
        ConfigError: a file cannot be read, or a line or a value is wrong.
    """
    config = Config()
    for words in defaults:
        config.read(list(words), f"RESPKV_DEFAULTS: option --{words[0]}")
    if path is not None:
        config.path = None if path == "-" else os.path.abspath(path)
        for line in Reader().lines(path):
            name = line.words[0].lower()
            config.warn_suspicious_characters(line)
            if name == "user":
                config.add_user(line)
                continue
            config.read(line.words, line.where)
            if line.is_included:
                config.included.add(ALIASES.get(name, name))
    given_earlier, config.given = config.given, set()
    for option in OPTIONS:
        variable = "RESPKV_" + option.upper().replace("-", "_")
        if variable in os.environ:
            config.set(option, os.environ[variable], f"environment variable {variable}")
            if option in HIDDEN and config[option]:
                config.hide(option)
    for words in flags:
        config.read(list(words), f"option --{words[0]}")
    config.given_after_file, config.given = config.given, config.given | given_earlier
    config.read_users()
    config.read_secrets()
    config.check_bus_protection()
    is_member = bool(membership_file) and os.path.isfile(f"{config['dir']}/{membership_file}")
    try:
        # In replicated mode, the options give the number of nodes only until bootstrap.
        if config["cluster-enabled"] or not (is_member or config["cluster-join"]):
            config.check_replicas({}, len(config["cluster-peers"]))
    except InvalidArgument as error:
        raise ConfigError(f"{error.name}: {error}") from None
    return config
