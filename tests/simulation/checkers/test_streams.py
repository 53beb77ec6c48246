"""The stream checker: histories that it must reject, and ones that it must accept."""

from tests.simulation.checkers.observed import UNKNOWN, Observed
from tests.simulation.checkers.streams import problem
from tests.simulation.workloads.stream_calls import (
    Acknowledgement,
    Add,
    Claim,
    Delivery,
    Entry,
    EntryId,
    OwnEntries,
    Read,
    Stream,
)


def id_of(number: int) -> EntryId:
    """Return the id of the entry with token `number`."""
    return (number, 0)


def entries_of(numbers: tuple[int, ...]) -> list[Entry]:
    """Return entries whose tokens are their ids."""
    return [Entry(id_of(number), b"%d" % number) for number in numbers]


def add(number: int, invoked: int, completed: int = UNKNOWN) -> Add:
    """Return an XADD whose id and token are both `number`."""
    ids = [id_of(number)] if completed != UNKNOWN else []
    return Add(invoked, completed, False, tokens=[b"%d" % number], ids=ids)


def delivery(consumer: bytes, invoked: int, completed: int, *numbers: int) -> Delivery:
    """Return an XREADGROUP that received these entries."""
    return Delivery(invoked, completed, False, consumer=consumer, entries=entries_of(numbers))


def acknowledged(number: int, invoked: int, done: bool = True) -> Acknowledgement:
    """Return an XACK."""
    return Acknowledgement(invoked, invoked + 1, False, ids=[id_of(number)], done=[done])


def claim(consumer: bytes, invoked: int, *numbers: int, asked: tuple[int, ...] = ()) -> Claim:
    """Return an XCLAIM of `asked`, or else an XAUTOCLAIM, that claimed `numbers`."""
    ids = [id_of(number) for number in asked]
    took = entries_of(numbers)
    return Claim(invoked, invoked + 1, False, consumer=consumer, ids=ids, entries=took)


def violation(
    *calls: Observed,
    there: tuple[int, ...],
    last: int = 0,
    pending: dict[int, bytes] | None = None,
) -> str:
    """Return the checker's verdict; the keywords describe the final state."""
    owners = {id_of(number): owner for number, owner in (pending or {}).items()}
    return problem(list(calls), Stream(entries_of(there), (last, 0), owners))


def test_ids_never_go_back():
    assert violation(add(1, 1, 2), add(2, 3, 4), there=(1, 2)) == ""
    assert "go back" in violation(add(2, 1, 2), add(1, 3, 4), there=(1, 2))
    assert violation(add(2, 1, 3), add(1, 2, 4), there=(1, 2)) == ""


def test_an_acknowledged_xadd_is_not_lost():
    assert "not there" in violation(add(1, 1, 2), there=())
    assert violation(add(1, 1), there=()) == ""
    assert violation(add(1, 1), there=(1,)) == ""
    assert "from nowhere" in violation(there=(1,))


def test_a_read_returns_all_existing_entries():
    added = add(1, 1, 2), add(2, 3, 4)
    everything = Read(5, 6, False, entries=entries_of((1, 2)))
    assert violation(*added, everything, there=(1, 2)) == ""
    old = Read(5, 6, False, entries=entries_of((1,)))
    assert "missed the last" in violation(*added, old, there=(1, 2))
    limited = Read(5, 6, False, limit=1, entries=entries_of((1,)))
    assert violation(*added, limited, there=(1, 2)) == ""
    gap = Read(5, 6, False, entries=entries_of((2,)))
    assert "missed the first" in violation(*added, gap, there=(1, 2))
    further = Read(5, 6, False, after=id_of(1), entries=entries_of((2,)))
    assert violation(*added, further, there=(1, 2)) == ""


def test_a_read_of_new_entries_returns_no_existing_entry():
    fresh = Read(3, 6, False, after=None, entries=entries_of((2,)))
    assert violation(add(1, 1, 2), add(2, 4, 5), fresh, there=(1, 2)) == ""
    stale = Read(3, 6, False, after=None, entries=entries_of((1,)))
    assert "there already" in violation(add(1, 1, 2), stale, there=(1,))


def test_an_entry_is_given_to_one_consumer():
    added = add(1, 1, 2)
    first, second = delivery(b"a", 3, 4, 1), delivery(b"b", 5, 6, 1)
    assert "was given to" in violation(added, first, second, there=(1,), last=1, pending={1: b"a"})


def test_older_entries_are_given_first_and_none_is_left_out():
    added = add(1, 1, 2), add(2, 3, 4)
    both = {1: b"a", 2: b"a"}
    newer, older = delivery(b"a", 5, 6, 2), delivery(b"a", 7, 8, 1)
    assert "older entries" in violation(*added, newer, older, there=(1, 2), last=2, pending=both)
    assert "belonged" in violation(*added, newer, there=(1, 2), last=2, pending={2: b"a"})
    assert violation(*added, there=(1, 2)) == ""


def test_a_delivered_entry_is_pending_until_acknowledged():
    added, given = add(1, 1, 2), delivery(b"a", 3, 4, 1)
    assert violation(added, given, there=(1,), last=1, pending={1: b"a"}) == ""
    assert violation(added, given, acknowledged(1, 5), there=(1,), last=1) == ""
    # An unacknowledged entry must still be pending for its consumer.
    assert "belonged" in violation(added, given, there=(1,), last=1)
    assert "belonged" in violation(added, given, there=(1,), last=1, pending={1: b"b"})
    twice = acknowledged(1, 5), acknowledged(1, 7)
    assert "belonged" in violation(added, given, *twice, there=(1,), last=1)
    again = acknowledged(1, 5), acknowledged(1, 7, done=False)
    assert violation(added, given, *again, there=(1,), last=1) == ""
    still_pending = violation(
        added, given, acknowledged(1, 5), there=(1,), last=1, pending={1: b"a"}
    )
    assert "belonged" in still_pending


def test_a_claimed_entry_belongs_to_one_consumer():
    before = add(1, 1, 2), delivery(b"a", 3, 4, 1)
    assert violation(*before, claim(b"b", 5, 1), there=(1,), last=1, pending={1: b"b"}) == ""
    assert "belonged" in violation(
        *before, claim(b"b", 5, 1), there=(1,), last=1, pending={1: b"a"}
    )
    still = OwnEntries(7, 8, False, consumer=b"a", entries=entries_of((1,)))
    stolen = *before, claim(b"b", 5, 1)
    assert "belonged" in violation(*stolen, still, there=(1,), last=1, pending={1: b"b"})
    back = *stolen, claim(b"a", 6, 1), still
    assert violation(*back, there=(1,), last=1, pending={1: b"a"}) == ""


def test_exactly_the_idle_pending_entries_are_claimed():
    before = add(1, 1, 2), delivery(b"a", 3, 4, 1)
    missed = claim(b"b", 5, asked=(1,))
    assert "belonged" in violation(*before, missed, there=(1,), last=1, pending={1: b"a"})
    missed.surely = False
    assert violation(*before, missed, there=(1,), last=1, pending={1: b"a"}) == ""
    not_asked = claim(b"b", 5, asked=(2,))
    assert violation(*before, not_asked, there=(1,), last=1, pending={1: b"a"}) == ""
    further = claim(b"b", 5)
    further.cursor = id_of(1)
    assert violation(*before, further, there=(1,), last=1, pending={1: b"a"}) == ""
    new, acknowledged_one = claim(b"b", 3, 1), claim(b"b", 7, 1)
    assert "belonged" in violation(before[0], new, there=(1,), pending={1: b"b"})
    done = *before, acknowledged(1, 5), acknowledged_one
    assert "belonged" in violation(*done, there=(1,), last=1, pending={1: b"b"})


def test_a_claim_of_unknown_outcome_may_have_happened():
    before = add(1, 1, 2), delivery(b"a", 3, 4, 1)
    unknown = Claim(5, refused=False, consumer=b"b")
    assert violation(*before, unknown, there=(1,), last=1, pending={1: b"a"}) == ""
    assert violation(*before, unknown, there=(1,), last=1, pending={1: b"b"}) == ""
    assert "belonged" in violation(*before, unknown, there=(1,), last=1, pending={1: b"c"})


def test_a_delivery_of_unknown_outcome_leaves_its_consumer_entries():
    added, unknown = add(1, 1, 2), Delivery(3, refused=False, consumer=b"a")
    assert violation(added, unknown, there=(1,), last=1, pending={1: b"a"}) == ""
    assert "belonged" in violation(added, unknown, there=(1,), last=1, pending={1: b"b"})


def test_the_consumer_blocked_longest_gets_the_older_entries():
    added = add(1, 20, 21), add(2, 30, 31)
    pending = {1: b"b", 2: b"a"}
    first, second = delivery(b"a", 1, 40, 2), delivery(b"b", 10, 39, 1)
    first.blocked_at, first.times_out = 5, 90
    assert "waited when" in violation(*added, first, second, there=(1, 2), last=2, pending=pending)
    nothing = delivery(b"c", 1, 95)
    nothing.blocked_at, nothing.times_out = 5, 90
    second.completed = 25
    assert "waited when" in violation(
        added[0], nothing, second, there=(1,), last=1, pending={1: b"b"}
    )
