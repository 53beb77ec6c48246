"""What a server needs and imports for search."""

from pathlib import Path

import pytest

from tests.data.search.test_consistency import CREATE, RED
from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system


def test_a_node_without_the_extra_keeps_everything_and_names_it(tmp_path):
    hidden = tmp_path / "path" / "pyroaring.py"
    hidden.parent.mkdir()
    hidden.write_text("raise ModuleNotFoundError(\"No module named 'pyroaring'\")")
    (hidden.parent / "respkv").symlink_to(Path("respkv").resolve())
    server = ServerProcess(tmp_path / "data")
    server.source = hidden.parent
    with server:
        with InlineClient(server) as client:
            client.pipeline("HSET doc:a color red", "INFO", "COMMAND DOCS", "FT._LIST")
            libraries = Path(f"/proc/{server.process.pid}/maps").read_text()
            assert not [each for each in ("numpy", "Stemmer") if each in libraries]
            assert client.pipeline(CREATE, "JSON.SET j $ [1]") == [b"OK", b"OK"]
            assert "respkv[search]" in client(RED)
            assert "pip install" in client("FT.INFO idx")
        server.kill()
        hidden.unlink()
        server.start()
        with InlineClient(server) as client:
            assert client(RED) == [1, b"doc:a"]
