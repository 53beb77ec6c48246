"""Keeps a node's configuration equal to the options that were set for all nodes.

The log holds those options (`keyspace/cluster_wide/settings.py`). A node adopts the newest
committed version that it sees, in a local replica or in a peer's report, and stores it in a file:
the next start must ask for the password before it has read the log.

The file also holds a digest of each configured value. A value that differs at the next start is an
*edit*. The node uses it at once, and `member/coordination/settings_sync.py` commits it for all nodes
if the option has a shared value. An edit is known to be newer only than the changes that the file
held at that start. Any other change of the option may be a later CONFIG SET, so it ends the edit.

A file may also be older than the changes that its node has seen. So each change of the password
logs the digests of those that CONFIG SET has removed, and no edit restores one of them.
"""

import json
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from respkv.base.config import Config, ConfigError, InvalidArgument
from respkv.base.config.options import OPTIONS, SHARED
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.data.acl.user import digest_of, hash_of
from respkv.data.keyspace.cluster_wide.settings import EDIT, REMOVED, RESET, SET, Settings
from respkv.data.keyspace.cluster_wide.versioned import ALL
from respkv.data.wire.run import Argv
from respkv.replication.replica.replica import Replica

logger = logging.getLogger("respkv")

FILE: Final = "settings"  # in the data directory
PASSWORD: Final = "requirepass"
CONFIGURE: Final = b"RESPKV.CONFIGURE"
EDIT_DROPPED: Final = (
    "dropped this node's edit of %s: the option was changed for all nodes, perhaps after the edit, "
    "which therefore has no effect. To apply the edited value, run CONFIG SET %s with it"
)
PASSWORD_UNUSED: Final = (
    "the configured requirepass has no effect: another password is set for all nodes, and may be "
    "newer. To replace that, run CONFIG SET requirepass, or restart with one that is new"
)


class SharedSettings:
    """The shared options in effect on one node. A standalone server never calls `load`."""

    def __init__(
        self,
        config: Config,
        replicas: Callable[[], list[Replica]],
        persist: Callable[[bytes], None],
        on_changed: Callable[[bool], None],
    ) -> None:
        """`persist` writes the file. `on_changed` receives whether the password has changed."""
        self.state = Settings()
        # The edits that are not committed yet, and whether a leader has confirmed each.
        self.edits: dict[str, bool] = {}
        # The hash of the previous process's password, if this start has found an edit of it.
        self.password_before_edit: bytes | None = None
        self.on_adopted: Callable[[int], None] = lambda version_before: None
        self._config = config
        self._replicas = replicas
        self._persist = persist
        self._on_changed = on_changed
        self._earlier: dict[str, str] = {}  # digests of the values that were configured before
        self._rewritten: dict[str, str] = {}  # digests of the values that CONFIG REWRITE is saving
        self._defaults: dict[str, str] = {}  # those that the deployment was bootstrapped with
        self._knows_removed = True  # no release without digests has changed the password lately
        self._undated = b""  # the hash of an edit that was dropped for that reason
        self._is_loaded = False
        self._is_persisted = True

    # --- the file ----------------------------------------------------------------------------

    def load(self, content: bytes) -> None:
        """Apply the options of the previous process, and find the edits; b"" is a first start.

        Raises:
            ConfigError: the file is damaged.
        """
        self._is_loaded = True
        if content:
            try:
                stored = json.loads(content)
                self.state = _state_of(stored["shared"])
                self._find_edits(stored)
                self._review_password(stored.get("knows_removed", False))
                changed = [name for name in SHARED if name.encode() in self.state.changed_at]
                self.apply([name for name in changed if name not in self.edits])
            except ValueError, LookupError, TypeError, AttributeError:
                raise ConfigError(
                    f"{self._config['dir']}/{FILE} is damaged: delete it, and start this node "
                    "while the others run. It then gets the shared options from them"
                ) from None
        self._save()

    def _find_edits(self, stored: dict[str, Any]) -> None:
        digests = _digests(self._config.configured)
        for name in SHARED:
            before = self._earlier[name] = stored["configured"].get(name, "")
            if digests[name] not in (before, stored["rewritten"].get(name, before)):
                self.edits[name] = False
            elif name in stored["edits"]:
                self.edits[name] = True
        if not self._configured(PASSWORD):  # a forgotten option must not open all nodes
            self.edits.pop(PASSWORD, None)

    def _review_password(self, knows_removed: bool) -> None:
        """Drop an edit of the shared password that may be older than a CONFIG SET."""
        hashed = _logged(PASSWORD, self._configured(PASSWORD))
        shared = self.state.values.get(PASSWORD.encode())
        if shared and hashed not in (b"", shared):
            if self.edits.get(PASSWORD) is False and not knows_removed:
                self._undated = hashed
            if PASSWORD in self.edits and self.has_removed(hashed):
                del self.edits[PASSWORD]
            if PASSWORD not in self.edits:
                logger.warning(PASSWORD_UNUSED)
        if PASSWORD in self.edits:
            self.password_before_edit = (
                self._earlier[PASSWORD].encode() if shared is None else shared
            )

    def has_removed(self, hashed: bytes) -> bool:
        """Return whether CONFIG SET has removed a password, or may have."""
        return digest_of(hashed) in self._removed() or hashed == self._undated != b""

    def _removed(self) -> list[bytes]:
        return self.state.values.get(REMOVED, b"").split()

    def _edits(self, are_confirmed: bool) -> list[str]:
        return [name for name, each in self.edits.items() if each == are_confirmed]

    def _save(self) -> None:
        if not self._is_loaded:
            return
        # A mistake that is corrected before it took effect must not look like a second edit.
        pending = self._edits(are_confirmed=False)
        if not self._configured(PASSWORD) and self.state.values.get(PASSWORD.encode()) != b"":
            pending.append(PASSWORD)
        earlier = {name: self._earlier.get(name, "") for name in pending}
        stored = {
            "shared": self.report(),
            "configured": _digests(self._config.configured) | earlier,
            "rewritten": self._rewritten,
            "edits": self._edits(are_confirmed=True),
            "knows_removed": self._knows_removed,
        }
        self._is_persisted = False
        with suppress(OSError):  # perhaps a full disk: `poll` retries
            self._persist(json.dumps(stored).encode())
            self._is_persisted = True

    @contextmanager
    def rewriting(self) -> Iterator[None]:
        """Enclose CONFIG REWRITE, so that no start takes its values for edits, even after a crash."""
        self._rewritten = _digests({name: self._config.unredacted_text(name) for name in SHARED})
        self._save()
        try:
            yield
        finally:
            self._rewritten = {}
            self._save()

    # --- adopting committed changes ----------------------------------------------------------

    def report(self) -> list[Any]:
        """Return the state in the form that `learn` takes, for JSON."""
        return [self.state.version, *map(to_text, self.state.pack())]

    def learn(self, report: list[Any]) -> None:
        """Adopt a peer's `report` if it is newer."""
        if report[0] > self.state.version:
            self._adopt(_state_of(report))

    def poll(self) -> None:
        """Adopt the newest committed state of the local replicas."""
        for replica in self._replicas():
            if replica.committed_settings.version > self.state.version:
                self._adopt(replica.committed_settings.copy())
        if not self._is_persisted:
            self._save()

    def _adopt(self, state: Settings) -> None:
        # A log that was not synced may have lost a change, such as a password, which the file kept.
        for key, version in self.state.changed_at.items():
            if version > state.changed_at.get(key, 0):
                state.changed_at[key] = version
                state.values.pop(key, None)
                if key in self.state.values:
                    state.values[key] = self.state.values[key]
        before, version_before = self.state.changed_at, self.state.version
        self.state = state
        changed = [
            name
            for name in SHARED
            if state.changed_at.get(name.encode(), 0) > before.get(name.encode(), 0)
        ]
        is_recorded = state.changed_at.get(REMOVED) == state.changed_at.get(PASSWORD.encode())
        if PASSWORD in changed and not is_recorded:
            self._knows_removed = False
        edited = {name: self._in_effect(name) for name in changed if name in self.edits}
        for name in edited:
            del self.edits[name]
        self.apply(changed)
        for name, value in edited.items():
            if self._in_effect(name) != value:  # otherwise the change may be this edit's commit
                logger.warning(EDIT_DROPPED, name, name)
        self._save()
        self.on_adopted(version_before)

    def _in_effect(self, name: str) -> bytes:
        config = self._config
        return config.password_hash if name == PASSWORD else to_bytes(config.unredacted_text(name))

    def apply(self, names: list[str]) -> None:
        """Give these options their shared values, or else the configured ones."""
        config, password = self._config, self._config.password_hash
        for name in names:
            shared = None if name in self.edits else self.state.values.get(name.encode())
            if name == PASSWORD and shared is not None:
                self._use_password(shared, config[PASSWORD], self._configured(PASSWORD))
                continue
            config.set_at_run_time.discard(name)
            before = config.unredacted_text(name)
            text = self._configured(name) if shared is None else to_text(shared)
            try:
                config.apply([(OPTIONS[name], text)])
            except InvalidArgument as error:  # from a later release
                logger.warning("ignoring the shared value of %s: %s", name, error)
            if name != PASSWORD and config.unredacted_text(name) != before:
                source = "as configured" if shared is None else "as set for all nodes"
                if shared is None and name in self._defaults and name not in config.configured:
                    source = "as chosen at bootstrap"
                logger.info("%s is now '%s', %s", name, config.text(name), source)
        for warning in config.pop_warnings():
            logger.warning("CONFIG SET: %s", warning)
        if config.password_hash != password:
            source = "as configured" if config.shared_password is None else "as set for all nodes"
            state = "has changed" if config.password_hash else "is now empty"
            logger.warning("requirepass %s, %s", state, source)
        if names:
            self._on_changed(config.password_hash != password)

    def learn_password(self, password: str) -> None:
        """Keep the shared password in memory, for CONFIG GET and REWRITE; ignore any other."""
        shared = self._config.shared_password
        if shared and not self._config[PASSWORD]:
            self._use_password(shared, password)

    def _use_password(self, hashed: bytes, *candidates: str) -> None:
        known = [each for each in candidates if _logged(PASSWORD, each) == hashed]
        self._config.apply([(OPTIONS[PASSWORD], known[0] if known else "")])
        self._config.shared_password = hashed

    def _configured(self, name: str) -> str:
        return self._config.configured.get(name, self._defaults.get(name, OPTIONS[name].default))

    def use_defaults(self, defaults: dict[str, str]) -> None:
        """Replace the built-in defaults of some options with the deployment's own."""
        self._defaults = defaults
        self.apply(list(defaults))

    # --- making changes ----------------------------------------------------------------------

    def set_command(self, texts: dict[str, str]) -> Argv:
        """Return the command that sets these options on all nodes."""
        replaced = self._config.password_hash
        return [CONFIGURE, b"%d" % self.state.version, SET, *self._pairs(texts, replaced)]

    def reset_command(self, names: list[str]) -> Argv:
        """Return the command that returns all nodes to their configured values of these options."""
        return [CONFIGURE, b"%d" % self.state.version, RESET, *map(to_bytes, names)]

    def confirm_edits(self) -> None:
        """Confirm the new edits, now that a leader has confirmed the current state.

        An edit of an option without a shared value concerns this node only, and ends here.
        """
        new = self._edits(are_confirmed=False)
        for name in new:
            if name.encode() in self.state.values:
                self.edits[name] = True
            else:
                del self.edits[name]
        if new:
            self._save()

    def edit_command(self) -> Argv:
        """Return the command that commits the confirmed edits; [] if there are none.

        It skips the options that have changed after this node's version. The file must have the
        edits first, or the next start would not see it as an edit if they were taken back.
        """
        texts = {name: self._configured(name) for name in self._edits(are_confirmed=True)}
        if not (texts and self._is_persisted):
            return []
        return [CONFIGURE, b"%d" % self.state.version, EDIT, *self._pairs(texts, b"")]

    def _pairs(self, texts: dict[str, str], replaced: bytes) -> Argv:
        """Return names and logged values. A new password adds `replaced` to the removed ones."""
        pairs = {name.encode(): _logged(name, text) for name, text in texts.items()}
        if PASSWORD in texts:
            digests = dict.fromkeys([*self._removed(), digest_of(replaced)])
            kept = b"", digest_of(pairs[PASSWORD.encode()])
            pairs[REMOVED] = b" ".join([each for each in digests if each not in kept])
        return [word for pair in pairs.items() for word in pair]


def has_stored_password(directory: str) -> bool:
    """Return whether a data directory holds a shared password; False if it cannot be read."""
    try:
        stored = json.loads(Path(directory, FILE).read_bytes())
        return bool(_state_of(stored["shared"]).values.get(PASSWORD.encode()))
    except OSError, ValueError, LookupError, TypeError, AttributeError:
        return False


def _state_of(report: list[Any]) -> Settings:
    state = Settings()
    state.change(report[0], ALL, list(map(to_bytes, report[1:])))
    return state


def _digests(texts: dict[str, str]) -> dict[str, str]:
    """Return a digest for each shared option; empty for one that `texts` lacks."""
    return {
        name: hash_of(to_bytes(texts[name])).decode() if name in texts else "" for name in SHARED
    }


def _logged(name: str, text: str) -> bytes:
    """Return a value as the log holds it."""
    return hash_of(to_bytes(text)) if name == PASSWORD and text else to_bytes(text)
