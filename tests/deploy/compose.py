"""Validates docker-compose.yml with Compose itself, which needs no Docker engine for that."""

import json
from pathlib import Path

from tests.deploy.machines import output_of
from tests.manual.generated import ROOT


def run(_: Path) -> None:
    for named in ([], ["one"], ["one-1", "one-2", "one-3"]):
        command = ["docker-compose", "config", "--format", "json", *named]
        services = json.loads(output_of(command, cwd=ROOT))["services"]
        assert [name for name, each in services.items() if "build" in each] == ["build-image"]
        print(f"one build for {', '.join(services)}", flush=True)
