"""Each test has its own nodes and proxy. With `pytest -s`, it prints its counts."""

from collections.abc import Iterator
from itertools import product

import pytest

from tests.applications.proxy.application import Application
from tests.applications.proxy.drill import FAULTS, VICTIMS, Drill
from tests.applications.proxy.libraries import LIBRARIES, Library
from tests.harness.wait import TimedOut

pytestmark = [pytest.mark.ecosystem, pytest.mark.timeout(600)]
each_library = pytest.mark.parametrize(("name", "library"), LIBRARIES.items(), ids=LIBRARIES)


@pytest.fixture
def drill(library: Library, tmp_path) -> Iterator[Drill]:
    drill = Drill(tmp_path, library.node_options, library.proxy_options)
    with drill.running():
        yield drill


@pytest.fixture
def application(name: str, library: Library, drill: Drill, tmp_path) -> Iterator[Application]:
    application = Application(name, library, drill.proxy.port, tmp_path)
    with application.running():
        yield application


def summary_of(drill: Drill, application: Application) -> str:
    failed = application.failed_calls()
    counts = ", ".join(f"{drill.count(name)} {name}" for name in ("moves", "seals", "give_ups"))
    return (
        f"\n{application.library}: {len(failed)} of {len(application.calls())} calls failed, "
        f"{len(application.jobs())} jobs, {counts}, longest pause {drill.longest_pause()} s"
        + "".join(f"\n  after {each.ended - each.began:.1f} s: {each.reply}" for each in failed[:3])
    )


def violations_of(drill: Drill, application: Application) -> list[str]:
    found = application.violations(drill.cluster.leader())
    print(summary_of(drill, application), *found[:3], sep="\n  ")
    assert drill.count("seals") > 0, "no fault has interrupted a write"
    assert drill.count("pins") == 0, drill.evidence()
    return found


def violations_in_outage(drill: Drill, application: Application) -> list[str]:
    with application.working():
        drill.outage(application.wait_for_progress)
        application.wait_for_progress()
    return violations_of(drill, application)


@each_library
def test_a_failed_node_is_only_a_pause(library, drill, application) -> None:
    with application.working():
        for role, fault in product(VICTIMS, FAULTS):
            with drill.failed(fault, role, application.wait_for_progress):
                application.wait_for_progress()
        application.wait_for_progress()
    assert violations_of(drill, application) == [], drill.evidence()
    if application.failed_calls() or drill.count("give_ups"):
        text = f"{summary_of(drill, application)}\n{drill.evidence()}"
        if drill.longest_pause() >= library.limit_seconds:  # as on a starved machine
            raise TimedOut(f"a pause has outlasted the library's timeout: {text}")
        pytest.fail(text)


@each_library
def test_a_longer_outage_doubles_nothing(library, drill, application) -> None:
    found = violations_in_outage(drill, application)
    if library.fails_on_errors:
        found = [text for text in found if not text.startswith("lost")]
    assert found == [], drill.evidence()
    if drill.longest_pause() < library.limit_seconds:
        assert application.failed_calls() == [], drill.evidence()


@pytest.mark.parametrize(
    ("name", "library"),
    [("Redisson", LIBRARIES["Redisson-scripts"]._replace(proxy_options=()))],
    ids=["Redisson"],
)
def test_the_outage_doubles_a_write_that_the_proxy_holds_for_too_long(drill, application) -> None:
    assert any(text.startswith("doubled") for text in violations_in_outage(drill, application))
