"""One client in cluster mode: a stream of commands to each partition, and the order of replies."""

from collections.abc import Callable

from respkv.errors import CommandError, Unblocked
from respkv.keyspace.keyspace import Watched
from respkv.node.clients.session import Session
from respkv.replica.client import Client, Wait
from respkv.wire.reply import OK, OK_RESP, Reply
from respkv.wire.streamed_reply import Encoded, encode_or_begin


class Stream(Client):
    """One client's commands to one partition."""

    def __init__(
        self,
        connection: Session,
        lane: "Lane",
        partition: int,
        moved: Callable[[Session, int], CommandError],
    ) -> None:
        super().__init__()
        self.connection = connection
        self.partition = partition
        self._lane = lane
        self._moved = moved
        self.is_broken = False  # the outcome of its next command is unknown
        self.waits_for_slot = 0  # the slot of the last command that may block

    def reply(self, reply: Reply) -> None:
        """Keep a reply until all before it have left; after an unknown outcome, keep none."""
        if self.is_broken:
            return
        if reply is OK:
            self.replies.append(OK_RESP)
            return
        if type(reply) is not bytes and isinstance(reply, CommandError):
            if isinstance(reply, Unblocked) and reply.text == Unblocked.default_text:
                reply = self._moved(self.connection, self.waits_for_slot)
            self.connection.count_error(reply)
        self.replies.append(encode_or_begin(reply, self.connection.resp))

    def count_error(self, error: CommandError) -> None:
        """Count an error inside the reply to a transaction."""
        self.connection.count_error(error)

    def park(self, wait: Wait) -> None:
        """The client's last command waits for a key."""
        self.connection.park(wait)

    def send_replies(self) -> None:
        """Pass on the replies that are next in the client's order."""
        self._lane.drain(self.connection)

    def close_unknown(self) -> None:
        """Close the client when this stream's next reply is due."""
        if not self.is_broken:
            self.is_broken = True
            self._lane.drain(self.connection)


# Where the client's next replies come from: a stream and their number, or a reply known already.
Awaited = tuple[Stream | None, int, Encoded]


class Lane:
    """What the router knows of one client."""

    def __init__(self, masters: frozenset[int]) -> None:
        self.masters = masters  # when it connected, or asked for a map here ...
        self.has_map = False  # ... which it has done
        self.streams: dict[int, Stream] = {}
        self.order: list[Awaited] = []
        self.is_gathering = False
        self.held_since_ms = 0  # a command waits for a leader since then; 0: none does
        self.has_waited = False  # long enough: its commands are answered now, leader or not
        self.watches: list[Watched] = []  # that the slots below belong to
        self.watched_slots: set[int] = set()
        self._is_closed = False

    def expect(self, stream: Stream) -> None:
        """Note that the client's next reply comes from this stream."""
        order = self.order
        if order and order[-1][0] is stream:
            order[-1] = (stream, order[-1][1] + 1, b"")
        else:
            order.append((stream, 1, b""))

    def drain(self, connection: Session) -> None:
        """Pass on the replies whose turn has come."""
        if self._is_closed:
            return
        order = self.order
        out: list[Encoded] = []
        done = 0
        broken = False
        for stream, count, reply in order:
            if stream is None:
                out.append(reply)
            elif len(stream.replies) > count:
                out += stream.replies[:count]
                del stream.replies[:count]
            else:
                missing = count - len(stream.replies)
                out.extend(stream.replies)
                stream.replies.clear()
                if missing:
                    order[done] = (stream, missing, b"")
                    broken = stream.is_broken
                    break
            done += 1
        if done == len(order):
            order.clear()
        else:
            del order[:done]
        connection.take_encoded(out)
        if broken:
            order.clear()
            connection.close_unknown()
        connection.send_replies()

    def close(self) -> None:
        """The client is gone. Let go of its streams, which refer to this lane."""
        self._is_closed = True
        self.streams.clear()
        self.order.clear()
