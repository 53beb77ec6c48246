"""Several nodes that look like one server: commands about all its clients, scripts and subscribers.

Such a command runs at every reachable node, and the replies become one. A node that does not answer
soon is left out.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from respkv.acl.visibility import stats_shown_to
from respkv.commands.table import SCRIPT, Command, resolve
from respkv.errors import CommandError
from respkv.node.clients.session import Session
from respkv.node.frontend.dispatch import LATER
from respkv.node.multiraft.node_rpc import ANSWER_SECONDS, NodeCalls
from respkv.node.multiraft.partitions import Partitions
from respkv.node.node import Node
from respkv.node.replicated.pause_barrier import LastWrites, confirm_as_leader
from respkv.node.replicated.remote_session import Visitor
from respkv.node.replicated.subscriber_gossip import SubscriberNews
from respkv.replica.apply.transaction import execute
from respkv.scripts.cache import is_by_name
from respkv.wire.reply import OK, Reply, Verbatim
from respkv.wire.run import Argv

STATE_TICKS: Final = 10  # between two messages that let a node notice what it has missed
PAUSE_AGAIN_SECONDS: Final = 0.05  # while there is no leader

# What nodes ask and tell each other, besides the commands below.
SCRIPT_TEXT: Final = b"SCRIPT-TEXT"
WITH_PIN: Final = b"WITH-PIN"  # its option: a pinned script comes in an array; 0.2.0 ignores it
PAUSED_NODES: Final = b"PAUSED-NODES"
STATE: Final = b"STATE"
SUBSCRIBERS: Final = b"SUBSCRIBERS"
SUBSCRIBERS_WANTED: Final = b"SUBSCRIBERS-WANTED"

# A published message's channel begins with one of them.
CHANNEL_MARK: Final = b"c"
SHARD_MARK: Final = b"s"

NOT_PAUSED: Final = (
    b"TRYAGAIN no leader has confirmed the pause, so writes that were sent before may still be done"
)

NOT_TOLD: Final = b"TRYAGAIN a node has not told in time whether it has unblocked the client"

# Makes one reply of the nodes' replies, in which this node's own comes first.
Combine = Callable[[list[Reply]], Reply]


def _own(replies: list[Reply]) -> Reply:
    return replies[0]


def _lines(replies: list[Reply]) -> Reply:
    if isinstance(replies[0], CommandError):
        return replies[0]
    return Verbatim(b"".join([reply for reply in replies if isinstance(reply, bytes)]))


def _killed(replies: list[Reply]) -> Reply:
    if isinstance(replies[0], int):
        return sum([reply for reply in replies if isinstance(reply, int)])
    return OK if OK in replies else replies[0]


def _ended(replies: list[Reply]) -> Reply:
    if OK in replies:
        return OK
    errors = [reply for reply in replies if isinstance(reply, CommandError)]
    return max(errors, key=lambda error: not error.text.startswith(b"NOTBUSY"))


def _running(replies: list[Reply]) -> Reply:
    """Return what this node has said, with the function that another one runs."""
    own, *others = replies
    for reply in others:
        if isinstance(reply, CommandError):
            return reply
        if isinstance(own, dict) and reply[1] is not None:
            fields = reply[1]
            own[b"running_script"] = dict(zip(fields[::2], fields[1::2], strict=True))
    return own


def _any(replies: list[Reply]) -> Reply:
    return 1 if 1 in replies else replies[0]


def _any_of_each(replies: list[Reply]) -> Reply:
    known = [reply for reply in replies if isinstance(reply, list)]
    return [max(column) for column in zip(*known, strict=True)] if known else replies[0]


AT_ALL_NODES: Final[dict[bytes, Combine]] = {
    b"CLIENT|KILL": _killed,
    b"CLIENT|LIST": _lines,
    b"CLIENT|PAUSE": _own,  # see `_pause`
    b"CLIENT|UNBLOCK": _any,
    b"CLIENT|UNPAUSE": _own,
    b"FUNCTION|KILL": _ended,
    b"FUNCTION|STATS": _running,
    b"SCRIPT|EXISTS": _any_of_each,
    b"SCRIPT|FLUSH": _own,
    b"SCRIPT|KILL": _ended,
    b"SCRIPT|LOAD": _own,
}

# Also sent to a frozen node, which runs them when it resumes. Nobody waits for that.
AT_SILENT_NODES: Final = frozenset((b"CLIENT|KILL", b"SCRIPT|FLUSH"))


class OneServer:
    """This node's part of it."""

    def __init__(
        self,
        node: Node,
        partitions: Partitions,
        calls: NodeCalls,
        publish: Callable[[bytes, bytes], None],
        starts: int,
    ) -> None:
        """`publish` sends a message to all other nodes.

        `starts`: how often the node was started.
        """
        self._node = node
        self._view = partitions.view
        self._partitions = partitions
        self._calls = calls
        self._ask = calls.ask
        calls.run = self._run
        self._sought_in_vain = b""  # the name of a script that no node knows
        self._ticks = 0
        self._reached: set[int] = set()
        self._pause_changed_ms = 0  # when CLIENT PAUSE or UNPAUSE last ran
        self._news = SubscriberNews(
            node.pubsub, self._view.others_reached, node.call_soon, self._tell_subscribers, starts
        )
        node.takes_over = self.takes_over
        pubsub = node.pubsub
        pubsub.to_other_nodes = lambda channel, message: publish(CHANNEL_MARK + channel, message)
        pubsub.to_other_shards = lambda channel, message: publish(SHARD_MARK + channel, message)

    # --- commands of clients -----------------------------------------------------------------

    def takes_over(self, client: Session, command: Command, argv: Argv) -> bool:
        """Return whether the command runs at all nodes, or waits for a script of another one."""
        if command.flags & SCRIPT:
            return is_by_name(command) and self._seeks_script(client, command, argv)
        combine = AT_ALL_NODES.get(command.name)
        if combine is None or client.transaction is not None:
            return False
        client.last_command = command.display_name
        others = len(self._view.others_reached())

        def answer(replies: list[Reply]) -> None:
            if not client.closing:
                reply = combine(replies)
                if command.name == b"FUNCTION|STATS":
                    reply = stats_shown_to(client.rights, reply)
                self._node.router.answer(client, reply)
                self._node.call_soon(client.go_on)

        def answer_all(replies: dict[int, Reply]) -> None:
            own = replies.pop(self._view.own_number)
            if command.name == b"CLIENT|UNBLOCK" and len(replies) < others:
                own = own or CommandError(NOT_TOLD)
            answer([own, *replies.values()])

        def close_here_too(replies: dict[int, Reply]) -> None:
            """Do that at last, as it may close the client itself."""
            answer([execute(command.handler, client, argv), *replies.values()])

        if command.name in AT_SILENT_NODES:
            for node in sorted(self._partitions.detector.silent):
                self._calls.tell(node, argv)
        if command.name == b"CLIENT|PAUSE":
            self._pause(argv, self._node.runtime.monotonic_ms(), answer)
        elif command.name == b"CLIENT|KILL":
            self._ask(self._view.others_reached(), argv, close_here_too)
        else:
            self._ask([self._view.own_number, *self._view.others_reached()], argv, answer_all)
        client.wait()
        return True

    def _pause(self, argv: Argv, began_ms: int, answer: Callable[[list[Reply]], None]) -> None:
        """Answer once no node lets its clients write, and the leader has applied the last write.

        From then on the leader, whoever it will be, takes nothing from nodes that have not answered.
        """

        def paused(replies: dict[int, Reply]) -> None:
            errors = [reply for reply in replies.values() if isinstance(reply, CommandError)]
            if errors:
                answer(errors[:1])
                return
            nodes = list(replies)
            self._ask(nodes, [PAUSED_NODES, *[b"%d" % node for node in nodes]], confirmed)

        def confirmed(replies: dict[int, Reply]) -> None:
            if 1 in replies.values():
                answer([OK])
            elif self._node.runtime.monotonic_ms() - began_ms > ANSWER_SECONDS * 1000:
                answer([CommandError(NOT_PAUSED)])
            else:  # the leader is about to change
                self._node.call_later(
                    PAUSE_AGAIN_SECONDS, lambda: self._pause(argv, began_ms, answer)
                )

        self._ask([self._view.own_number, *self._view.others_reached()], argv, paused)

    def _seeks_script(self, client: Session, command: Command, argv: Argv) -> bool:
        """Ask the other nodes for a script that is not known here; then the client goes on."""
        name = argv[1].lower()
        scripts = self._node.scripts
        if scripts.knows(name) or name == self._sought_in_vain:
            return False

        def told(texts: dict[int, Reply]) -> None:
            for text in texts.values():
                if isinstance(text, bytes):
                    scripts.load_if_correct(text)
                elif isinstance(text, list) and isinstance(text[0], bytes):
                    with suppress(CommandError):
                        scripts.load(text[0])
            self._sought_in_vain = b"" if scripts.knows(name) else name
            client.go_on()
            self._sought_in_vain = b""

        self._node.usage.call(command.display_name, -1)  # it is counted again when it runs
        client.wait_with([argv])
        self._ask(self._view.others_reached(), [SCRIPT_TEXT, name, WITH_PIN], told)
        return True

    # --- questions ---------------------------------------------------------------------------

    def _run(self, node: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
        """Run a command for a node, perhaps this one."""
        verb = argv[0]
        if verb == SCRIPT_TEXT:
            text = self._node.scripts.text_of(argv[1])
            is_pinned = text is not None and self._node.scripts.is_pinned(text)
            answered([text] if is_pinned and argv[2:] == [WITH_PIN] else text)
        elif verb == SUBSCRIBERS:
            self._news.take(node, int(argv[1]), argv[2] == b"1", argv[3:])
        elif verb == SUBSCRIBERS_WANTED:
            self._news.tell_all(node)
        elif verb == PAUSED_NODES:
            self._partitions.hold_all_but({int(word) for word in argv[1:]})
            confirm_as_leader(self._node, lambda has_led: answered(int(has_led)))
        elif verb == STATE:
            self._take_state(node, *[int(word) for word in argv[1:]])
        else:
            self._run_command(argv, answered)

    def _run_command(self, argv: Argv, answered: Callable[[Reply], None]) -> None:
        try:
            command = resolve(argv)
        except CommandError as error:  # it comes from a newer release
            answered(error)
            return
        if not self._node.pause.active:
            self._partitions.take_held()  # of a pause that has just ended
        visitor = Visitor(self._node, answered)
        reply = execute(command.handler, visitor, argv)
        if reply is LATER:
            return
        if command.name in (b"CLIENT|PAUSE", b"CLIENT|UNPAUSE"):
            self._pause_changed_ms = max(self._node.runtime.now_ms(), self._pause_changed_ms + 1)
        if command.name == b"CLIENT|PAUSE" and reply is OK:
            LastWrites(
                self._node,
                lambda are_applied: answered(OK if are_applied else CommandError(NOT_PAUSED)),
            )
        else:
            self._node.router.answer(visitor, reply)

    # --- what nodes tell each other unasked --------------------------------------------------

    def take_publication(self, channel: bytes, message: bytes) -> None:
        """Take a message that a client of another node has published."""
        if channel.startswith(SHARD_MARK):
            self._node.pubsub.deliver_to_shard(channel[1:], message)
        else:
            self._node.pubsub.deliver(channel[1:], message)

    def tick(self) -> None:
        """One heartbeat interval has passed."""
        self._ticks += 1
        reached = set(self._view.others_reached())
        for node in self._reached - reached:
            self._news.forget(node)
        for node in reached if self._ticks % STATE_TICKS == 0 else reached - self._reached:
            self._tell_state(node)
        self._reached = reached

    def _tell_subscribers(self, node: int, number: int, is_anew: bool, words: Argv) -> None:
        argv = [SUBSCRIBERS, b"%d" % number, b"%d" % is_anew, *words]
        self._calls.tell(node, argv)

    def _tell_state(self, node: int) -> None:
        left_ms, everything = self._node.pause.left()
        numbers = self._news.number_for(node), self._pause_changed_ms, left_ms, everything
        self._calls.tell(node, [STATE, *[b"%d" % each for each in numbers]])

    def _take_state(
        self, node: int, number: int, changed_ms: int, left_ms: int, everything: int
    ) -> None:
        """Notice what this node has missed while it was not reached, or was not there."""
        if not self._news.has_all(node, number):
            self._calls.tell(node, [SUBSCRIBERS_WANTED])
        if changed_ms > self._pause_changed_ms:
            self._pause_changed_ms = changed_ms
            pause = self._node.pause
            if left_ms:
                pause.begin(self._node.runtime.now_ms() + left_ms, everything == 1)
            elif pause.active:
                pause.end()
