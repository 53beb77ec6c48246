"""The settings of the container image, for tests that run it without a container engine."""

import json
import re
import shlex
import sys
from pathlib import Path

from tests.manual.generated import ROOT


class Image:
    """The Dockerfile's settings, with a local directory in place of /data."""

    def __init__(self, directory: Path) -> None:
        self.text = (ROOT / "Dockerfile").read_text()
        self._directory = directory

    def defaults(self) -> str:
        found = re.search(r'RESPKV_DEFAULTS="(.*)"', self.text)
        assert found is not None
        assert found[1].endswith(" /data")
        return found[1].replace("/data", str(self._directory))

    def command(self, name: str) -> list[str]:
        """Return the arguments of CMD or ENTRYPOINT."""
        found = re.search(rf"^{name} (\[.*\])", self.text, re.MULTILINE)
        assert found is not None
        words: list[str] = json.loads(found[1])
        return words

    def scripts(self) -> dict[str, str]:
        """Return the line of each script that the image adds, for this interpreter."""
        found = re.findall(r"printf '#!/bin/sh\\n(.*)\\n' >(\S+)", self.text)
        python = shlex.quote(sys.executable)
        scripts = {
            name: line.replace("/opt/respkv/bin/python -Pm", f"{python} -m").replace(
                "/opt/respkv/bin/respkv", f"{python} -m respkv"
            )
            for line, name in found
        }
        assert "ln -s redis-server valkey-server" in self.text
        return scripts | {"valkey-server": scripts["redis-server"]}
