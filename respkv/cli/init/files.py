"""Writes the files of `respkv init`, and recognizes those that the user has edited."""

import codecs
import hashlib
from pathlib import Path

from respkv.base.config.file import utf8_text
from respkv.base.system import system
from respkv.data.log.filesystem import RealFileSystem


class Folder:
    """The directory of a deployment. Names are relative to it."""

    def __init__(self, path: Path, digests: dict[str, str]) -> None:
        """`digests` has the digest of each file as it was last generated, and is kept current."""
        self.path = path
        self._digests = digests
        self._folders = {path}

    def has(self, name: str) -> bool:
        """Return whether a file exists, and is not empty.

        A power loss or a failed copy leaves empty files. As a node's configuration, one would start
        the node without its password and its directory. So it is no edit, and is written again.
        """
        path = self.path / name
        return path.exists() and bool(path.read_bytes().removeprefix(codecs.BOM_UTF8).strip())

    def is_edited(self, name: str) -> bool:
        """Return whether a file has content, and is not as it was last generated."""
        path = self.path / name
        return self.has(name) and _digest(path.read_bytes()) != self._digests.get(name)

    def read(self, name: str) -> bytes:
        """Return a text file as UTF-8 with line feeds, or raise a ConfigError."""
        return b"".join(line + b"\n" for line in utf8_text(str(self.path / name)).splitlines())

    def write(self, name: str, content: bytes) -> None:
        """Write a file. If the user has edited it, write any change to NAME.new instead."""
        path, digest = self.path / name, _digest(content)
        if not self.is_edited(name) or _digest(path.read_bytes()) == digest:
            self.replace(name, content)
        elif digest == self._digests.get(name):
            print(f"kept {path}, which you have edited")
        else:
            print(f"kept {path}, which you have edited: merge {path.name}.new into it")
            self.write(f"{name}.new", content)
        self.note_generated(name, content)

    def note_generated(self, name: str, content: bytes) -> None:
        """Count any other content of this file as an edit."""
        self._digests[name] = _digest(content)

    def replace(self, name: str, content: bytes) -> None:
        """Replace a file atomically. Its new name is durable only after `sync`."""
        path = self.path / name
        if path.exists() and not self.has(name):
            print(f"{path} was empty, and is written again")
        path.parent.mkdir(parents=True, exist_ok=True)
        temporary = path.with_name(f".{path.name}.tmp")
        temporary.write_bytes(content)
        temporary.chmod(0o700 if path.suffix == ".sh" else 0o600)
        system.sync_file(str(temporary))
        temporary.replace(path)
        self._folders.add(path.parent)

    def source_of(self, name: str, hosts: list[str]) -> str | None:
        """Return the file whose content `share` takes; None if it takes the default."""
        names = _with_copies(name, hosts)
        return next(filter(self.is_edited, names), None) or next(filter(self.has, names), None)

    def share(self, name: str, default: bytes, hosts: list[str]) -> bytes:
        """Return the content of a file that exists once, and of which each host has a copy.

        An edit of a copy counts as an edit of the file. Of several different edits the first wins,
        and the others are set aside, so that no two hosts differ.
        """
        edited = list(filter(self.is_edited, _with_copies(name, hosts)))
        source = self.source_of(name, hosts)
        content = self.read(source) if source else default
        if edited and name not in edited:
            print(f"moved your edit of {self.path / edited[0]} into {self.path / name}")
        self.replace(name, content)
        self.note_generated(name, content)
        for copy in [each for each in edited if each != name]:
            if self.read(copy) != content:
                self.replace(f"{copy}.old", self.read(copy))
                print(f"set aside {self.path / copy}.old: merge it into {self.path / name}")
            (self.path / copy).unlink()
        return content

    def sync(self) -> None:
        """Sync the secrets, some of which openssl has written, and the names of all files."""
        private = self.path / "secrets"
        for path in filter(Path.is_file, private.iterdir()):
            system.sync_file(str(path))
        for folder in {private, *self._folders}:
            system.sync_directory(str(folder))
        RealFileSystem().sync_parents(str(self.path))


def _with_copies(name: str, hosts: list[str]) -> list[str]:
    return [name, *[f"{host}/{name}" for host in hosts]]


def _digest(content: bytes) -> str:
    """Line ends and a byte order mark, which Git or an editor may change, are no edit."""
    lines = content.removeprefix(codecs.BOM_UTF8).rstrip(b"\r\n").splitlines()
    return hashlib.sha256(b"\n".join(lines) + b"\n").hexdigest()
