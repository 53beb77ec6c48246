"""The commands of a redis-py pipeline, which forgets them when an attempt fails."""

from operator import length_hint
from typing import Any, Final

from redis import exceptions

from respkv.client.commands import PIPELINE, PIPELINE_BYTES_MAX, SIMPLE_WRITES, Kind, LaterWrites
from respkv.client.errors import ExpiredError, is_transient, unknown_outcome
from respkv.client.request import Name, Request, current_request

QUOTED_CHARACTERS_MAX: Final = 100
GROUPED_COMMANDS_MIN: Final = 16  # for fewer, a ticket each costs little
FRAMING_BYTES: Final = 12  # of an argument in RESP, at most


def _queue_of(pipeline: Any) -> Any:
    """Return the queued commands. Their place depends on the class and on redis-py's version."""
    if hasattr(pipeline, "_execution_strategy"):
        return pipeline._execution_strategy._command_queue
    if hasattr(pipeline, "_command_stack"):
        return pipeline._command_stack
    return pipeline.command_stack


def is_part_of_request(pipeline: Any) -> bool:
    """Return whether redis-py itself has made this pipeline, for a command that it has split."""
    queue = _queue_of(pipeline) if current_request() else []
    return bool(queue) and not isinstance(queue[0], tuple) and isinstance(queue[0].args[0], Name)


def is_watching(pipeline: Any) -> bool:
    """Return whether a pipeline has sent WATCH."""
    strategy = getattr(pipeline, "_execution_strategy", None)
    return bool(getattr(pipeline, "watching", False) or getattr(strategy, "_watching", False))


def _can_be_grouped(commands: list[Any]) -> bool:
    """The size is an estimate. If it is too low, the server refuses the group."""
    if len(commands) < GROUPED_COMMANDS_MIN or any(
        args[0] not in SIMPLE_WRITES for args in commands
    ):
        return False
    sizes = (length_hint(word, 20) + FRAMING_BYTES for args in commands for word in args)
    return sum(sizes) <= PIPELINE_BYTES_MAX


def grouped(pipeline: Any, commands: list[Any]) -> list[Any]:
    """Return what to send for a pipeline's commands: one RESPKV.PIPELINE, if it has a group.

    The pipeline's own queue keeps the commands, because monitoring libraries read it. They would
    otherwise report one unknown command, and take all its values for a key, which they do not redact.
    """
    if pipeline.group is None:
        return commands
    return [((pipeline.group, [(str(args[0]), *args[1:]) for args, _ in commands]), {})]


def ungrouped(pipeline: Any, commands: list[Any], replies: list[Any]) -> list[Any]:
    """Return a reply for each command, or else the only reply, which refuses the group."""
    if pipeline.group is None or not isinstance(replies[0], list):
        return replies
    own: list[Any] = replies[0]
    callbacks = pipeline.response_callbacks
    for position, (args, options) in enumerate(commands):
        if args[0] in callbacks and not isinstance(own[position], Exception):
            own[position] = callbacks[args[0]](own[position], **options)
    return own


class Queued:
    """Makes a pipeline's commands those of a request, and keeps a copy of them."""

    def __init__(self, pipeline: Any, request: Request) -> None:
        self._pipeline = pipeline
        self._request = request
        self._is_explicit = getattr(pipeline, "explicit_transaction", False)
        self._scripts = getattr(pipeline, "scripts", None)
        self._calls: list[tuple[Any, dict[str, Any]]] = []
        self._is_spent = False
        strategy = getattr(pipeline, "_execution_strategy", None)
        flag = vars(pipeline).get("transaction") or vars(pipeline).get("is_transaction")
        is_transaction = bool(flag or self._is_explicit or hasattr(strategy, "_watching"))
        request.is_watching = is_watching(pipeline)
        queue = _queue_of(pipeline)
        for position, command in enumerate(queue):
            if isinstance(command, tuple):
                args, options = queue[position] = request.named(command[0]), command[1]
            else:
                args = command.args = request.named(command.args)
                options = command.options if hasattr(command, "options") else command.kwargs
            self._calls.append((args, dict(options)))
        self._unanswered = list(range(len(queue)))
        self._replies: list[Any] = [None] * len(queue)
        self._group: Name | None = None  # set while all commands are sent as one
        if is_transaction:
            return
        if request.retries.is_cluster or not _can_be_grouped([args for args, _ in self._calls]):
            self._wrap_overwritten_reads()
        else:
            self._group = Name(PIPELINE)
            self._group.kind = Kind.WRITE

    def _wrap_overwritten_reads(self) -> None:
        writes = LaterWrites()
        for args, _ in reversed(self._calls):
            if args[0].kind in (Kind.WRITE, Kind.BLOCKING):
                writes.unexamined.append(args)
            elif args[0].kind is Kind.READ and writes.affect(args):
                args[0].kind = Kind.WRITE

    def begin_attempt(self) -> None:
        """Queue the commands again, unless this is the first attempt or they are still there."""
        pipeline = self._pipeline
        pipeline.group = self._group
        if self._is_spent and not _queue_of(pipeline):
            if self._request.is_watching and not self._calls:
                raise exceptions.WatchError("The connection was lost while watching keys")
            if self._is_explicit:
                pipeline.multi()
            if self._scripts:
                pipeline.scripts = self._scripts
            for position in self._unanswered:
                args, options = self._calls[position]
                pipeline.execute_command(*args, **options)
        self._is_spent = True

    def end_attempt(self, replies: list[Any]) -> bool:
        """Record the replies; return False if some commands have not run, and must be sent differently.

        Raises:
            RedisError: a lost connection that a cluster client has put among the replies.
        """
        if self._group:
            return self._end_group(replies)
        errors = [reply for reply in replies if isinstance(reply, Exception)]
        for error in filter(is_transient, errors):
            raise error
        for position, reply in zip(self._unanswered, replies, strict=True):
            self._replies[position] = reply
        if not errors:
            return True
        expired = {at for at in self._unanswered if isinstance(self._replies[at], ExpiredError)}
        names = [args[0] for args, _ in self._calls]
        if (
            not expired
            or any(name.upper() in ("MULTI", "SELECT") for name in names)
            or not self._request.renew_identity()
        ):
            return True
        later = range(min(expired), len(names))
        self._unanswered = [at for at in later if at in expired or names[at].kind is Kind.READ]
        return False

    def _end_group(self, replies: list[Any]) -> bool:
        if len(replies) == len(self._calls):
            self._replies = replies
            return True
        (reply,) = replies
        if reply is not None and self._request.is_in_doubt:
            raise reply if str(reply).startswith("ONCE") else unknown_outcome(str(reply))
        self._request.is_in_doubt = False  # null: no attempt has run, and none will
        self._group = None  # perhaps only some are refused, or the server is older
        return False

    def close(self) -> None:
        """End the grouping: the pipeline may be used again."""
        self._pipeline.group = None

    def replies(self, raise_on_error: bool) -> list[Any]:
        """Return the replies, or raise the first error among them as redis-py would."""
        for position, reply in enumerate(self._replies if raise_on_error else ()):
            if isinstance(reply, Exception):
                command = " ".join(
                    each.decode(errors="replace") if isinstance(each, bytes) else str(each)
                    for each in self._calls[position][0]
                )
                place = f"Command # {position + 1} ({command[:QUOTED_CHARACTERS_MAX]})"
                reply.args = (f"{place} of pipeline caused error: {reply}", *reply.args[1:])
                raise reply
        return self._replies
