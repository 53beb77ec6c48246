"""The deployment on three hosts, as docs/deploy/README.md describes it."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from respkv.cli.init.deployment import TEMPLATES
from tests.deploy.__main__ import TIMED_OUT
from tests.deploy.machines import ISOLATED
from tests.deploy.pages import DEPLOY, blocks
from tests.harness.wait import TimedOut
from tests.manual.generated import ROOT


def run_part(part: str) -> None:
    has_tools = all(map(shutil.which, ("ip", "setpriv", "unshare", "nsenter")))
    if not has_tools or subprocess.run([*ISOLATED, "true"]).returncode:
        pytest.skip("network namespaces are not allowed here, or ip (iproute2) is missing")
    command = [sys.executable, "-m", "tests.deploy", part]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    print(done.stdout, done.stderr)
    if done.returncode == TIMED_OUT:
        raise TimedOut("see the output")
    assert done.returncode == 0


@pytest.mark.system
def test_a_client_of_either_proxy_writes_again_within_3_s_after_the_leader_fails() -> None:
    run_part("hosts")


@pytest.mark.system
@pytest.mark.parametrize("part", ["life", "life-haproxy"])
def test_a_deployment_keeps_its_writes_through_every_step_of_the_manual(part: str) -> None:
    run_part(part)


@pytest.mark.system
def test_the_sandbox_of_the_units_allows_what_respkv_does() -> None:
    run_part("units")


def test_an_upgrade_keeps_the_old_installation_for_the_way_back(tmp_path: Path) -> None:
    move_aside, go_back = blocks("maintenance.md", "Upgrade")
    program = tmp_path / "respkv/program"

    def succeeds(script: str) -> bool:
        return not subprocess.call(["sh", "-c", script.replace("/opt/", f"{tmp_path}/")])

    assert succeeds("mkdir /opt/respkv; echo old > /opt/respkv/program")
    assert succeeds(move_aside)
    assert succeeds("mkdir /opt/respkv && echo new > /opt/respkv/program")
    assert not succeeds(move_aside)  # a repeated step must not replace the old installation
    for is_first in True, False:
        assert succeeds(go_back) == is_first
        assert program.read_text() == "old\n"


def test_the_rebuild_has_at_most_10_command_lines() -> None:
    assert "".join(blocks("maintenance.md", "Everything is lost")).count("\n") <= 10


def test_the_recipe_has_at_most_12_command_lines() -> None:
    found = re.findall(r"```sh\n(.*?)```", (DEPLOY / "README.md").read_text(), re.DOTALL)
    assert "".join(found).count("\n") <= 12


def test_init_writes_the_alerts_of_the_manual() -> None:
    alerts = ROOT / "docs/monitoring/alerts.yml"
    assert alerts.samefile(TEMPLATES / alerts.name)
