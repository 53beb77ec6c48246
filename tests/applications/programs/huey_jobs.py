"""A huey application whose tasks record their completion."""

from collections.abc import Iterable

from huey import RedisHuey

from tests.applications.programs.notes import URL, note

huey = RedisHuey(url=URL)
huey.task()(note)


def put(url: str, texts: Iterable[str]) -> None:
    """Enqueue a task for each text."""
    task = RedisHuey(url=url).task()(note)
    for text in texts:
        task(text)
