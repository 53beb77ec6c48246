"""Assigns each test to one tier, fails unlisted skips in CI, and reports tests that timed out."""

import json
import os
import subprocess
from collections.abc import Generator
from pathlib import Path

import httpx
import pytest
import redis

from tests.harness.reference_programs import NeedsMicromamba
from tests.harness.wait import TimedOut

# By precedence: a test with several markers belongs to the first. One without any is `default`.
TIERS = {
    "ecosystem": "other people's applications, clients in other languages, the browser",
    "reference": "needs redis-server or its tools",
    "system": "real processes: signals, sockets, disks, TLS, the CLI",
    "slow": "simulations, model checks and crash tests that take over 0.25 s of CPU time each",
}
RETRIED_TIERS = ("system", "ecosystem")
REFERENCE_FIXTURE = "redis_programs"  # any test that uses it, even indirectly, is in `reference`
# In the system tier these run first: started last, they would leave the other workers idle for minutes.
LONGEST_TESTS = (
    "tests/tools/backup/",
    "tests/processes/",
    "tests/replication/cluster/",
    "tests/cli/",
    "tests/tools/http/",
)
# Collecting these takes seconds in every worker, so the other tiers leave them out.
SLOW_SYSTEM_FILES = ("tests/tools/http/test_openapi.py",)
# These import libraries that the extra `test-default` lacks, so the default and slow tiers leave them out.
FILES_WITH_LIBRARIES = (
    *SLOW_SYSTEM_FILES,
    "tests/applications/",
    "tests/replication/cluster/failover/test_clients.py",
    "tests/tools/http/api/test_proxy.py",
    "tests/tools/http/dashboard/test_changing_cluster.py",
    "tests/tools/http/dashboard/test_cluster_pages.py",
    "tests/tools/http/dashboard/test_console.py",
    "tests/tools/http/dashboard/test_deleting.py",
    "tests/tools/http/dashboard/test_editing.py",
    "tests/tools/http/dashboard/test_looking.py",
    "tests/tools/http/dashboard/test_server_pages.py",
    "tests/tools/http/dashboard/test_true_figures.py",
    "tests/tools/http/test_command.py",
    "tests/client/test_libraries.py",
)
PURE_TIERS = ("default", "slow")  # they need no other programs, and no other clients

# The skips that CI accepts, besides `NeedsMicromamba`. Each depends on the machine.
ALLOWED_SKIPS = {
    "tests/tools/backup/store/test_s3.py": "SeaweedFS is missing: install micromamba, or put weed (conda-forge: seaweedfs) on the PATH",
    "tests/deploy/test_chart.py": "helm is missing: install micromamba, or put helm on the PATH",
    "tests/deploy/test_hosts.py": "network namespaces are not allowed here, or ip (iproute2) is missing",
    "tests/data/log/test_direct.py": "this file system takes no direct writes",
    "tests/server/node/frontend/test_limits.py": "mounting a file system is not allowed here",
    "tests/replication/cluster/routing/test_two_networks.py": "network namespaces are not allowed here, or ip (iproute2) is missing",
}
TIMEOUTS = (
    TimedOut,
    TimeoutError,
    subprocess.TimeoutExpired,
    redis.TimeoutError,
    httpx.TimeoutException,
)


def in_ci() -> bool:
    return os.environ.get("CI", "").lower() not in ("", "0", "false")


def tier_of(item: pytest.Item) -> str:
    markers = {marker.name for marker in item.iter_markers()}
    if REFERENCE_FIXTURE in getattr(item, "fixturenames", ()):
        markers.add("reference")
    return next((tier for tier in TIERS if tier in markers), "default")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier",
        choices=("default", *TIERS, "all"),
        help="run one tier; without it, `default`, or every test of the files that are named",
    )
    parser.addoption(
        "--timed-out",
        type=Path,
        metavar="FILE",
        help="if all failures are timeouts that may be retried, list these tests in FILE, as JSON",
    )
    parser.addoption(
        "--skips", type=Path, metavar="FILE", help="append the reason of each skip to FILE"
    )


def pytest_configure(config: pytest.Config) -> None:
    for tier, text in TIERS.items():
        config.addinivalue_line("markers", f"{tier}: {text}")
    config.addinivalue_line("markers", "recent_redis_py: left out by tests.tiers.oldest")
    if hasattr(config, "workerinput"):
        return
    if config.option.timed_out:
        config.pluginmanager.register(TimeoutList(config.option.timed_out))
    if config.option.skips:
        config.pluginmanager.register(SkipList(config.option.skips))


def _selected_tier(config: pytest.Config) -> str:
    if config.option.tier:
        return config.option.tier
    whole_suite = (config.rootpath, config.rootpath / "tests")
    names_files = any(Path(name).resolve() not in whole_suite for name in config.args)
    return "all" if names_files or config.option.markexpr else "default"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    tier, name = _selected_tier(config), collection_path.as_posix()
    if tier in PURE_TIERS:
        return any([part in name for part in FILES_WITH_LIBRARIES]) or None
    return (tier not in ("system", "all") and name.endswith(SLOW_SYSTEM_FILES)) or None


@pytest.hookimpl(tryfirst=True)  # before `-m` looks at the markers
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    wanted = _selected_tier(config)
    selected, others = [], []
    for item in items:
        # Since pytest 9.2 the cases of a schemathesis test share one ID, and xdist runs only one.
        if hasattr(item, "operation_label") and not item.nodeid.endswith(item.name):
            item._id = item.parent.id.child(item.name)
        tier = tier_of(item)
        assert tier == "system" or not item.nodeid.startswith(SLOW_SYSTEM_FILES), item.nodeid
        assert not (tier in PURE_TIERS and item.nodeid.startswith(FILES_WITH_LIBRARIES)), (
            item.nodeid
        )
        if tier != "default":
            item.add_marker(tier)
        (selected if wanted in (tier, "all") else others).append(item)
    config.hook.pytest_deselected(items=others)
    if wanted == "system":
        selected.sort(key=lambda item: not item.nodeid.startswith(LONGEST_TESTS))
    items[:] = selected


def _reason_of_skip(report: pytest.TestReport | pytest.CollectReport) -> str:
    reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else "expected to fail"
    return reason.removeprefix("Skipped: ")


def _fail_unlisted_skip(report: pytest.TestReport | pytest.CollectReport) -> None:
    if not (report.skipped and in_ci()):
        return
    reason = _reason_of_skip(report)
    if reason != ALLOWED_SKIPS.get(report.nodeid.partition("::")[0]):
        report.outcome = "failed"
        report.longrepr = f"{reason}\nCI accepts only ALLOWED_SKIPS of tests/tiers/plugin.py"
        vars(report).pop("wasxfail", None)  # or pytest would not count the failure


def _is_timeout(error: BaseException) -> bool:
    if isinstance(error, pytest.fail.Exception):
        return str(error).startswith("Timeout")  # of pytest-timeout
    return isinstance(error, TIMEOUTS) or type(error).__name__ == "TimeoutError"  # of playwright


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _fail_unlisted_skip(report)
    if call.excinfo is not None and call.excinfo.errisinstance(NeedsMicromamba):
        report.outcome, report.longrepr = "skipped", (str(item.path), 0, str(call.excinfo.value))
    timed_out = call.excinfo is not None and _is_timeout(call.excinfo.value)
    report.may_retry = timed_out and tier_of(item) in RETRIED_TIERS
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _fail_unlisted_skip(report)
    return report


class SkipList:
    """Writes the file of --skips, by which .ci/full knows that a tier has not run whole."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.skipped:
            with self._path.open("a") as file:
                print(_reason_of_skip(report), file=file)

    pytest_collectreport = pytest_runtest_logreport


class TimeoutList:
    """Writes the file of --timed-out. Any other failure leaves it unwritten: nothing is retried."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._failures: list[pytest.TestReport | pytest.CollectReport] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.failed:
            self._failures.append(report)

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        only_timeouts = all(getattr(report, "may_retry", False) for report in self._failures)
        if exitstatus == pytest.ExitCode.TESTS_FAILED and self._failures and only_timeouts:
            self._path.write_text(json.dumps(sorted({each.nodeid for each in self._failures})))
