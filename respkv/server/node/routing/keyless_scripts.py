"""Cluster mode: runs scripts without keys, which belong to no partition, on an empty keyspace."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from respkv.base.steps import Steps
from respkv.data.keyspace.cluster_wide.functions import Libraries
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.local import NodeEnvironment
from respkv.data.scripts.preemption import Task
from respkv.data.wire.reply import Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.cluster_time import ClusterTime
from respkv.replication.replica.execution.call import count_script_calls, execute
from respkv.replication.replica.execution.effects_log import EntryEffects
from respkv.replication.replica.execution.transaction import DeferredReply
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons

_WRITTEN_MAX: Final = 1 << 20  # effects are discarded: there are no keys to write to


class KeylessScripts:
    """Runs this node's keyless scripts, and resumes those that were preempted."""

    def __init__(
        self,
        runtime: Runtime,
        cluster_time: ClusterTime,
        environment: NodeEnvironment,
        answer: Callable[[Session, Reply], None],
        call_in_order: Callable[[Session, Callable[[], None]], None],
        libraries: Callable[[], Libraries],
        users: Callable[[], dict[bytes, bytes]],
    ) -> None:
        self._runtime = runtime
        self._cluster_time = cluster_time
        self._environment = environment
        self._answer = answer
        self._call_in_order = call_in_order
        self._libraries = libraries
        self._users = users
        self.running: list[Task[Reply]] = []

    def keyspace(self) -> Keyspace:
        """Return a temporary empty keyspace for a command without keys."""
        keyspace = Keyspace(1)
        keyspace.context.leader_ms = keyspace.now_ms = self._cluster_time.now_ms()
        keyspace.local.clock.source = self._cluster_time.now_us
        keyspace.node = self._environment
        keyspace.libraries = self._libraries()
        keyspace.users.rules = self._users()
        keyspace.context.publish = self._runtime.notifier.publish
        return keyspace

    def run(
        self,
        client: Session,
        handler: Callable[[Any, Argv], Reply],
        argv: Argv,
        following: list[Argv],
        libraries: Libraries | None = None,
    ) -> bool:
        """Run a script, or a transaction with scripts; return False if it has not finished yet.

        In that case the commands in `following` return to the inbox, and wait for the reply.
        `libraries` replace those of the local replicas.
        """
        runtime = self._runtime
        keyspace = self.keyspace()
        keyspace.libraries = libraries or keyspace.libraries
        own: list[bytes] = []  # the client's copies of the script's messages
        keyspace.context.publish = partial(self._publish, client, own)
        began_ms = [runtime.monotonic_ms()]
        task = Task(
            lambda: _execute(client, handler, keyspace, argv),
            lambda: runtime.is_time_up(began_ms[0]),
        )
        if task.resume():
            self._answer(client, _reply_of(task))
            self._push_after_reply(client, own)
            return True
        self.running.append(task)
        client.inbox.put_back(following)
        wait = client.inbox.wait or client.inbox.begin_wait(reasons.KEYLESS_SCRIPT)

        def run_to_completion() -> Steps[None]:
            while True:
                yield 0
                began_ms[0] = runtime.monotonic_ms()
                if task.resume():
                    self.running.remove(task)
                    client.finish(wait, _reply_of(task))
                    self._push_after_reply(client, own)
                    return

        runtime.run_steps(run_to_completion())
        return False

    def _publish(
        self, client: Session, own: list[bytes], channel: bytes, text: bytes, to_shard: bool
    ) -> None:
        client.hold_pushes()
        self._runtime.notifier.publish(channel, text, to_shard)
        if pushes := client.take_pushes():
            own.append(pushes)

    def _push_after_reply(self, client: Session, own: list[bytes]) -> None:
        if own:
            self._call_in_order(client, partial(client.push, b"".join(own)))


def _execute(
    client: Session, handler: Callable[[Any, Argv], Reply], keyspace: Keyspace, argv: Argv
) -> Reply:
    keyspace.context.effects = EntryEffects(keyspace, _WRITTEN_MAX, growth_refusal=b"")
    try:
        began = keyspace.node.command_stats.clock()
        reply = execute(handler, keyspace, argv)
        keyspace.node.command_stats.record_one(handler, argv, began, client)
        count_script_calls(keyspace, client)
        return reply
    finally:
        keyspace.context.effects = None  # they refer to the keyspace


def _reply_of(task: Task[Reply]) -> Reply:
    reply = task.result
    return reply.finish() if isinstance(reply, DeferredReply) else reply
