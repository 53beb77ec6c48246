"""The commands of a redis-py pipeline, which forgets them when an attempt fails."""

from typing import Any

from respkv.client.request import Name, Request, is_transient


def _queue_of(pipeline: Any) -> Any:
    """Return the queued commands. Their place depends on the class and on redis-py's version."""
    if hasattr(pipeline, "_execution_strategy"):
        return pipeline._execution_strategy._command_queue
    if hasattr(pipeline, "_command_stack"):
        return pipeline._command_stack
    return pipeline.command_stack


def is_part_of_request(pipeline: Any) -> bool:
    """Return whether redis-py itself has made this pipeline, for a command that it has split."""
    queue = _queue_of(pipeline)
    return bool(queue) and not isinstance(queue[0], tuple) and isinstance(queue[0].args[0], Name)


class Queued:
    """Makes a pipeline's commands those of a request, and keeps a copy of them."""

    def __init__(self, pipeline: Any, request: Request) -> None:
        self._pipeline = pipeline
        self._is_explicit = getattr(pipeline, "explicit_transaction", False)
        self._scripts = getattr(pipeline, "scripts", None)
        self._calls: list[tuple[Any, dict[str, Any]]] = []  # last to first
        self._is_spent = False
        strategy = getattr(pipeline, "_execution_strategy", None)
        request.is_watching = any(
            (getattr(pipeline, "watching", False), getattr(strategy, "_watching", False))
        )
        queue = _queue_of(pipeline)
        for position, command in reversed(list(enumerate(queue))):
            if isinstance(command, tuple):
                args, options = queue[position] = request.named(command[0]), command[1]
            else:
                args = command.args = request.named(command.args)
                options = command.options if hasattr(command, "options") else command.kwargs
            self._calls.append((args, dict(options)))

    def begin_attempt(self) -> None:
        """Queue the commands again, unless this is the first attempt or they are still there."""
        pipeline = self._pipeline
        if self._is_spent and not _queue_of(pipeline):
            if self._is_explicit:
                pipeline.multi()
            if self._scripts:
                pipeline.scripts = self._scripts
            for args, options in reversed(self._calls):
                pipeline.execute_command(*args, **options)
        self._is_spent = True


def complete(replies: list[Any]) -> list[Any]:
    """Return a pipeline's replies, or raise a lost connection that a cluster client put there."""
    for reply in filter(is_transient, replies):
        raise reply
    return replies
