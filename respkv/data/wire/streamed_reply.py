"""Streamed replies: very long ones are encoded incrementally, interleaved with other clients.

Encoding a million items takes 0.3 s or more, too long for one turn of the event loop.
"""

from collections.abc import Sequence
from typing import Any, Final

from respkv.base.steps import ENDS_SLICE, Prefetch, Steps, free_some
from respkv.data.wire.reply import (
    CRLF,
    LARGE_BYTES,
    SHORT_BULK_BYTES,
    ArrayInParts,
    MapReply,
    PairMap,
    Pairs,
    PerProtocol,
    Replies,
    Reply,
    SetReply,
    SteppedReply,
    bulk_header,
    encode,
    encode_into,
    encode_items,
    encode_pairs,
    interleave,
    map_header,
)

LONG_ITEMS: Final = 20_000  # fewer take only a few milliseconds
PART_ITEMS: Final = 500
PART_BYTES: Final = 256 << 10
ITEM_WORK: Final = 128


class StreamedReply:
    """The unsent remainder of one reply; it owns the lists of its items and consumes them."""

    def __init__(self, reply: Reply, resp: int) -> None:
        self.looks_up = isinstance(reply, SteppedReply) and reply.looks_up
        self._call = reply.call if isinstance(reply, SteppedReply) else None
        self._resp = resp
        self._steps: Steps[Reply] | None = None
        self._held: list[list[Any]] = []  # the lists that the steps work on
        self._items: list[Any] = []  # in reverse order: sent items are dropped from the end
        self._values: Any = None  # one value for each item, or None
        self._in_pairs = False  # each item is sent with its value as an array
        self._is_nested = False  # its items may be large arrays or maps, as in a search
        # Later arrays, in reverse order: header, items, whether another one shares the items.
        self._later: list[tuple[bytes, list[Any], bool]] = []
        self._replies: list[Encoded] = []  # a transaction's replies or an array's parts, reversed
        self._header = b""  # the header, or the entire reply if it is short
        self._sent_items = 0
        self._sent_bytes = 0
        self._parts: ArrayInParts | None = None  # source of further items
        self._unfetched = 0  # items still to fetch from `_parts`
        self._prefetch: Any = None  # the last step, if it was a `Prefetch`
        self.ends_slice = False  # other clients should be served after the last part
        if isinstance(reply, SteppedReply) and not isinstance(reply, ArrayInParts):
            self._steps = reply.steps
            self._held = reply.held
        elif isinstance(reply, Replies):
            self._header = b"*%d\r\n" % len(reply.items)
            for item in reply.items[::-1]:
                if isinstance(item, bytes) and len(item) >= SHORT_BULK_BYTES:  # it needs no copy
                    self._replies += [CRLF, item, bulk_header(len(item))]
                else:
                    self._replies.append(encode_or_begin(item, resp))
        else:
            self._prepare(reply)

    def _prepare(self, reply: Reply) -> None:
        count = 0
        if isinstance(reply, PerProtocol):
            reply = reply.build(self._resp)
            self._is_nested = isinstance(reply, (list, MapReply))
        if self._is_nested:
            self._items = [reply]
        elif isinstance(reply, ArrayInParts):
            self._in_pairs = reply.is_pairs and self._resp > 2
            count = 2 * reply.count if reply.is_pairs and self._resp == 2 else reply.count
            self._header = (b"~%d\r\n" if reply.is_set and self._resp > 2 else b"*%d\r\n") % count
            self._parts, self._unfetched = reply, reply.count
        elif isinstance(reply, list) and _is_long_inside(reply):
            self._header = b"*%d\r\n" % len(reply)
            self._replies = [encode_or_begin(item, self._resp) for item in reply[::-1]]
        elif isinstance(reply, list):
            self._items = reply
            self._header = b"*%d\r\n" % len(reply)
        elif isinstance(reply, SetReply):
            self._items = reply.items
            self._header = (b"*%d\r\n" if self._resp == 2 else b"~%d\r\n") % len(reply.items)
        elif isinstance(reply, Pairs):
            count = len(reply.items)
            self._prepare_pairs(reply.items, reply.values)
            self._in_pairs = self._resp > 2
            self._header = b"*%d\r\n" % (count if self._in_pairs else 2 * count)
        elif isinstance(reply, MapReply):
            count = len(reply.keys)
            self._prepare_pairs(reply.keys, reply.values)
            self._header = map_header(count, self._resp)
        elif isinstance(reply, PairMap) and _has_parts(reply):
            self._header = (b"*%d\r\n" if self._resp == 2 else b"%%%d\r\n") % len(reply.items)
            for pair in reply.items[::-1]:
                key = (b"*2\r\n" if self._resp == 2 else b"") + encode(pair[0], self._resp)
                self._replies += [encode_or_begin(pair[1], self._resp), key]
        elif isinstance(reply, PairMap) and _items_in(reply):
            self._prepare_lists(reply)
        else:
            self._header = encode(reply, self._resp)
        self._items.reverse()

    def _prepare_pairs(self, items: list[Any], values: Sequence[Any]) -> None:
        self._items = items
        self._values = values
        self._values.reverse()

    def _prepare_lists(self, reply: PairMap) -> None:
        before = b"*2\r\n" if self._resp == 2 else b""
        self._header = (b"*%d\r\n" if self._resp == 2 else b"%%%d\r\n") % len(reply.items)
        known: set[int] = set()
        for entry in reply.items[::-1]:
            items: list[Any] = entry[1]
            is_shared = id(items) in known
            known.add(id(items))
            head = b"%b%b*%d\r\n" % (before, encode(entry[0], self._resp), len(items))
            if not is_shared:
                items.reverse()
            self._later.append((head, items, is_shared))

    def replace_by(self, parts: list[Encoded]) -> None:
        """Send these parts instead of a short reply."""
        self._header, self._replies = b"", parts[::-1]

    def end_with(self, reply: Reply) -> bool:
        """Send this reply instead, because the steps have failed.

        Return False if that is too late: an array's length is sent, so the connection must close.
        """
        if self._replies:
            failed = self._replies[-1]
            return not isinstance(failed, StreamedReply) or failed.end_with(reply)
        if self._parts is not None:
            return False
        self._steps = None
        self._prepare(reply)
        return True

    def discard(self) -> Steps[None]:
        """Incrementally free the remainder of a reply that will not be sent."""
        if self._steps is not None:
            self._steps.close()
            self._steps = None
        self._held.append(self._items)
        for later in self._later:
            self._held.append(later[1])
        if isinstance(self._values, list):
            self._held.append(self._values)
        while free_some(self._held):
            yield 0
        while self._replies:
            each = self._replies.pop()
            if isinstance(each, StreamedReply):
                yield from each.discard()

    def _fetch_part(self) -> bool:
        """Replace the items by the next part of the array; return False if there is none."""
        if self._parts is None or not self._unfetched:
            return False
        self._items = self._parts.take()
        if self._parts.is_pairs:
            self._prepare_pairs(self._items[::2], self._items[1::2])
        self._items.reverse()
        self._unfetched -= len(self._items)
        return True

    @property
    def is_computed(self) -> bool:
        """Whether only encoding is left, so that no step reads the keyspace any more."""
        return self._steps is None

    @property
    def bytes_left(self) -> int:
        """Estimated bytes still to send, extrapolated from those already sent; 0 at first."""
        items = (
            len(self._items) + self._unfetched + sum([len(items) for _, items, _ in self._later])
        )
        behind = sum(
            [len(each) if isinstance(each, bytes) else each.bytes_left for each in self._replies]
        )
        return items * self._sent_bytes // (self._sent_items or 1) + behind

    @property
    def held_bytes(self) -> int:
        """The part of `bytes_left` that is in memory."""
        unfetched = self._unfetched * self._sent_bytes // (self._sent_items or 1)
        for each in self._replies:
            if isinstance(each, StreamedReply):
                unfetched += each.bytes_left - each.held_bytes
        return self.bytes_left - unfetched

    def next_part(self) -> bytes | None:
        """Return the next bytes after less than 1 ms of work, perhaps none; None at the end.

        Raises:
            Exception: whatever the steps raise.
        """
        self.ends_slice = False
        if self._steps is not None:
            try:
                steps: Any = self._steps  # compiled code would convert the step to a plain int
                step = next(steps)
                self._prefetch = step if type(step) is Prefetch else None
                self.ends_slice = step == ENDS_SLICE
            except StopIteration as end:
                self._steps = None
                self._prepare(end.value)
            return b""
        if self._held and free_some(self._held):
            return b""
        if self._header:
            header, self._header = self._header, b""
            return header
        if self._items or self._fetch_part():
            return self._encode_nested() if self._is_nested else self._encode_some()
        if self._later:
            header, self._items, is_shared = self._later.pop()
            if is_shared:  # another array, sent later, uses the same list
                self._items = self._items.copy()
            return header
        return self._next_of_replies() if self._replies else None

    def next_call(self) -> list[bytes] | None:
        """Return the command to which the next part belongs, or None if it is only encoded."""
        inner = self._replies[-1] if self._replies else None
        return self._call or (inner.next_call() if isinstance(inner, StreamedReply) else None)

    def pop_probe(self) -> Any:
        """Return a probe with the cold records that the next part reads, or None."""
        inner = self._replies[-1] if self._replies else None
        if isinstance(inner, StreamedReply):
            return inner.pop_probe()
        step, self._prefetch = self._prefetch, None
        return None if step is None else step.probe

    def _next_of_replies(self) -> bytes:
        encoded = self._replies[-1]
        if isinstance(encoded, StreamedReply):
            part = encoded.next_part()
            if part is not None:
                return part
            encoded = b""
        self._replies.pop()
        return encoded

    def _encode_nested(self) -> bytes:
        """Like `_encode_some`, but replace a large array or map by its header and its items."""
        parts: list[bytes] = []
        work = 0
        while self._items and work < PART_BYTES:
            item = self._items.pop()
            size = _work_of(item)
            work += size
            if size > PART_BYTES and (inner := _inner_items(item)):
                is_map = self._resp > 2 and not isinstance(item, list)
                parts.append(b"%%%d\r\n" % (len(inner) // 2) if is_map else b"*%d\r\n" % len(inner))
                self._items += inner[::-1]
            else:
                encode_into(item, self._resp, parts)
                self._sent_items += 1
        encoded = b"".join(parts)
        self._sent_bytes += len(encoded)
        return encoded

    def _encode_some(self) -> bytes:
        count = self._next_count()
        items = self._items[: -count - 1 : -1]
        del self._items[-count:]
        parts: list[bytes] = []
        if self._values is None:
            encode_items(items, self._resp, parts)
        else:
            values = self._values[: -count - 1 : -1]
            del self._values[-count:]
            if self._in_pairs:
                encode_pairs(items, values, self._resp, parts)
            else:
                encode_items(interleave(items, values), self._resp, parts)
        encoded = b"".join(parts)
        self._sent_items += len(items)
        self._sent_bytes += len(encoded)
        return encoded

    def _next_count(self) -> int:
        """Return how many items go into the next part: one, or as many as fit in PART_BYTES."""
        count = min(PART_ITEMS, len(self._items))
        while count > 1:
            size = _bytes_of(self._items[-count:])
            if isinstance(self._values, list):
                size += _bytes_of(self._values[-count:])
            if size <= PART_BYTES:
                break
            count //= 2
        return count


def _inner_items(item: Reply) -> list[Any]:
    if isinstance(item, dict):
        return interleave(list(item), list(item.values()))
    if isinstance(item, MapReply):
        return interleave(item.keys, item.values)
    return item if isinstance(item, list) else []


def _work_of(item: Reply) -> int:
    """Return the bytes of a reply, and `ITEM_WORK` for each value. It stops beyond `PART_BYTES`."""
    work = ITEM_WORK
    if isinstance(item, bytes):
        return work + len(item)
    inner: Any = item.values() if isinstance(item, dict) else _inner_items(item)
    for each in inner:
        work += _work_of(each)
        if work > PART_BYTES:
            break
    return work


def _bytes_of(items: list[Any]) -> int:
    if type(items[0]) is bytes:
        try:
            return sum(map(len, items))
        except TypeError:  # an item is None
            pass
    return sum([bytes_in(item) for item in items])


def bytes_in(item: Reply) -> int:
    """Return about the size of a string, or of the strings in an array."""
    if isinstance(item, list):
        return _bytes_of(item) if item else 0
    return len(item) if isinstance(item, (bytes, bytearray)) else 0


Encoded = bytes | StreamedReply


def joined(replies: list[Reply]) -> Reply:
    """Return the reply to a transaction, made of the replies to its commands."""
    size = 0
    for reply in replies:
        if isinstance(reply, bytes):
            size += len(reply)
        elif is_long(reply):
            return Replies(replies)
    return Replies(replies) if size >= LARGE_BYTES else replies


def in_pieces(pieces: list[bytes]) -> StreamedReply:
    """Return replies that are already encoded, to be sent like one long reply."""
    streamed, first = StreamedReply(None, 2), 0
    parts: list[Encoded] = []
    for at, piece in enumerate(pieces):
        if len(piece) >= SHORT_BULK_BYTES or at - first == PART_ITEMS:
            parts += [b"".join(pieces[first:at]), piece]
            first = at + 1
    parts.append(b"".join(pieces[first:]))
    streamed.replace_by(parts)
    return streamed


def encode_or_begin(reply: Reply, resp: int) -> Encoded:
    """Return a reply's bytes, or a `StreamedReply` if it has very many items."""
    return StreamedReply(reply, resp) if is_long(reply) else encode(reply, resp)


def is_long(reply: Reply) -> bool:
    """Return whether a reply must be computed or encoded incrementally."""
    if reply is None or isinstance(reply, (bytes, int, str)):
        return False
    return _items_in(reply) >= LONG_ITEMS


def _is_long_inside(reply: list[Any]) -> bool:
    """Return whether a cursor or key comes with a long array, as in SCAN, LMPOP and XAUTOCLAIM."""
    if not 2 <= len(reply) <= 3:
        return False
    inner = reply[1]
    return len(inner) >= LONG_ITEMS if type(inner) is list else isinstance(inner, ArrayInParts)


def _has_parts(reply: PairMap) -> bool:
    return any(isinstance(pair[1], ArrayInParts) for pair in reply.items)


def _items_in(reply: Reply) -> int:
    if isinstance(reply, list):
        return LONG_ITEMS if _is_long_inside(reply) else len(reply)
    if isinstance(reply, MapReply):
        return len(reply.keys)
    if isinstance(reply, (SetReply, Pairs)):
        return len(reply.items)
    if isinstance(reply, PairMap):
        if _has_parts(reply):
            return LONG_ITEMS
        return sum([len(items) for _, items in reply.items if isinstance(items, list)])
    return LONG_ITEMS if isinstance(reply, (SteppedReply, Replies)) else 0
