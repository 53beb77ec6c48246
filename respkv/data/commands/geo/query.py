"""The geo search engine behind GEOSEARCH and GEORADIUS: parsing, execution and reply."""

from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter
from typing import Any, Final

from respkv.base.errors import BadSyntax, CommandError, HugeCommand, NotAFloat, quoted
from respkv.base.steps import Steps, finish
from respkv.data.commands.arguments import INT32_MAX, INT32_MIN, int64_or_none, parse_int64
from respkv.data.commands.common.scores import parse_score
from respkv.data.commands.common.semantics import accepts_newer_option, answers_as_redis_7
from respkv.data.commands.geo.area import Area, Match
from respkv.data.commands.geo.basic import distance_reply, parse_point, parse_unit, point_reply
from respkv.data.commands.geo.geohash import Point, decode
from respkv.data.commands.geo.polygon import Polygon
from respkv.data.commands.geo.store import store_result
from respkv.data.commands.geo.ties import has_ties, partly_sorted
from respkv.data.commands.long_reads import by_rank, is_long_read, replays_older, view_by_rank
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import Rows
from respkv.data.keyspace.types.values import Container
from respkv.data.keyspace.types.zset import ZSet
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

UNSORTED: Final = 0
ASCENDING: Final = 1
DESCENDING: Final = 2
LONG_CANDIDATES: Final = 2_000  # fewer take only a few milliseconds
STEP_CANDIDATES: Final = 200
FIRST_CANDIDATES: Final = 16  # with ANY; the steps then double
FIRST_STEPS: Final = 12  # with ANY, these run without yielding
EDGES_PER_DISTANCE: Final = 10  # testing this many takes about as long as computing a distance
STEP_SORTED: Final = 5_000
SMALLER_AREA: Final = b"Search a smaller area"

Candidates = Iterable[Rows]  # members with their scores, as many at a time as one step tests

_distance_of: Final = itemgetter(0)


class Search:
    """One geo search: parses its arguments and runs it. `zset` is None for a missing key."""

    def __init__(self, zset: ZSet | None, argv: Argv) -> None:
        self.zset = zset
        self.argv = argv
        self.center: Point = (0.0, 0.0)
        self.has_center: bool = False
        self.is_box: bool = False
        self.width: float = -1.0  # -1: not given
        self.height: float = 0.0
        self.vertices: list[Point] = []  # of a polygon, which has neither a center nor a size
        self.unit_m: float = 1.0
        self.with_distance: bool = False
        self.with_hash: bool = False
        self.with_coord: bool = False
        self.order: int = UNSORTED
        self.count: int = 0  # 0: all
        self.any: bool = False
        self.target: bytes | None = None
        self.store_distances: bool = False
        self._keeps_scan_order: bool = False  # among equally distant members, also with COUNT

    def read_point(self, at: int) -> None:
        """Parse the center's longitude and latitude at argv[at]."""
        self.center = parse_point(self.argv[at], self.argv[at + 1])
        self.has_center = True

    def read_member(self, at: int) -> None:
        """Use the member named by argv[at] as the center; with a missing key, any center works."""
        self.has_center = True
        if self.zset is None:
            return
        score = self.zset.score(self.argv[at])
        if score is None:
            raise CommandError(b"ERR could not decode requested zset member")
        self.center = decode(score)

    def read_radius(self, at: int) -> None:
        """Parse a radius and its unit at argv[at]."""
        radius = _parse_length(self.argv[at], b"ERR need numeric radius")
        if radius < 0:
            raise CommandError(b"ERR radius cannot be negative")
        self.unit_m = parse_unit(self.argv[at + 1])
        self.width = self.height = radius

    def read_box(self, at: int) -> None:
        """Parse a width, a height and their unit at argv[at]."""
        width = _parse_length(self.argv[at], b"ERR need numeric width")
        height = _parse_length(self.argv[at + 1], b"ERR need numeric height")
        if width < 0 or height < 0:
            raise CommandError(b"ERR height or width cannot be negative")
        self.unit_m = parse_unit(self.argv[at + 2])
        self.width, self.height, self.is_box = width, height, True

    def _read_polygon(self, at: int) -> int:
        """Parse a count and that many vertices at argv[at]; return the position after them."""
        if self.has_center or self.width >= 0:
            raise BadSyntax
        count = int64_or_none(self.argv[at])
        if count is None or not INT32_MIN <= count <= INT32_MAX:
            raise CommandError(b"ERR invalid number of vertices")
        end = at + 1 + 2 * count
        if count < 3 or end > len(self.argv):
            raise CommandError(b"ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")
        words = self.argv[at + 1 : end]
        self.vertices = list(map(parse_point, words[::2], words[1::2]))
        return end

    def read_options(self, at: int, may_store: bool) -> None:
        """Parse the options of GEORADIUS, starting at argv[at]."""
        while at < len(self.argv):
            name = self.argv[at].upper()
            if may_store and name in (b"STORE", b"STOREDIST") and at + 1 < len(self.argv):
                self.target = self.argv[at + 1]
                self.store_distances = name == b"STOREDIST"
                at += 2
            else:
                at = self._read_option(at, name)
        self._check_options(b"STORE option in GEORADIUS")

    def read_clauses(self, keyspace: Keyspace, at: int, may_store: bool) -> None:
        """Parse the clauses and options of GEOSEARCH, starting at argv[at]."""
        by_member = by_point = False
        while at < len(self.argv):
            name = self.argv[at].upper()
            left = len(self.argv) - at - 1
            if name == b"STOREDIST" and may_store:
                self.store_distances = True
                at += 1
            elif name == b"BYPOLYGON" and left >= 2 and accepts_newer_option(keyspace):
                at = self._read_polygon(at + 1)
            elif self.vertices:
                at = self._read_option(at, name)
            elif name == b"FROMMEMBER" and left >= 1 and not by_point:
                self.read_member(at + 1)
                by_member = True
                at += 2
            elif name == b"FROMLONLAT" and left >= 2 and not by_member:
                self.read_point(at + 1)
                by_point = True
                at += 3
            elif name == b"BYRADIUS" and left >= 2 and not self.is_box:
                self.read_radius(at + 1)
                at += 3
            elif name == b"BYBOX" and left >= 3 and (self.is_box or self.width < 0):
                self.read_box(at + 1)
                at += 4
            else:
                at = self._read_option(at, name)
        self._check_options(b"GEOSEARCHSTORE")

    def run(self, keyspace: Keyspace) -> Reply:
        """Run the search and return the command's reply."""
        self._keeps_scan_order = answers_as_redis_7(keyspace)
        if self.count and not self.order and not self.any:
            self.order = ASCENDING
        area = self._area()
        held: list[list[Any]] = []
        count, candidates = self._candidates(keyspace, area, held)
        if self.target is None:
            steps = self._replies(area, candidates, held)
            is_long = count * self._candidate_cost() >= LONG_CANDIDATES
            return SteppedReply(steps, held) if is_long else finish(steps)
        is_huge = count * self._candidate_cost() > LONG_ITEMS
        may_refuse = keyspace.context.effects is not None and not keyspace.context.must_finish
        if is_huge and keyspace.node.refuses_huge and may_refuse:
            raise HugeCommand
        found = finish(self._find(area, candidates, []))
        if self.store_distances:
            scores = [distance_m / self.unit_m for distance_m, _, _ in found]
        else:
            scores = [score for _, _, score in found]
        members = [member for _, member, _ in found]
        store_result(keyspace, self.argv[0], self.target, members, scores)
        return len(found)

    def _area(self) -> Area | Polygon:
        return (
            Polygon(self.vertices)
            if self.vertices
            else Area(self.center, self.is_box, self.width, self.height, self.unit_m)
        )

    def _candidates(
        self, keyspace: Keyspace, area: Area | Polygon, held: list[list[Any]]
    ) -> tuple[int, Candidates]:
        """Return how many members must be tested at most, and those as they are now."""
        zset = self.zset
        if zset is None:
            return 0, []
        cells, count = _ranks_in(zset, area)
        candidates = self._reading(zset, cells)
        if count * self._candidate_cost() < LONG_CANDIDATES:
            return count, candidates
        # With ANY, the first few usually suffice, and then the others need no copy.
        if self.any and not replays_older(keyspace):
            found: list[Match] = []
            finish(self._collect(area, islice(self._reading(zset, cells), FIRST_STEPS), found))
            if len(found) == self.count:
                return len(found), [([each[1] for each in found], [each[2] for each in found])]
        if self.target is not None:
            return count, candidates
        if is_long_read(zset, count):
            return count, self._reading(view_by_rank(zset), cells)
        copied = [by_rank(zset, start, stop) for start, stop in cells]
        held += [members for members, _ in copied]
        return count, self._slicing(copied)

    def _slicing(self, copied: list[Rows]) -> Iterator[Rows]:
        for members, scores in copied:
            for start, end in self._parts([(0, len(members))]):
                yield members[start:end], scores[start:end]

    def _reading(self, zset: Container, cells: list[tuple[int, int]]) -> Iterator[Rows]:
        """Yield the members of some ranges of ranks, reading each part when it is needed."""
        for start, end in self._parts(cells):
            yield by_rank(zset, start, end)

    def _parts(self, cells: list[tuple[int, int]]) -> Iterator[tuple[int, int]]:
        size = FIRST_CANDIDATES if self.any else STEP_CANDIDATES
        for start, stop in cells:
            while start < stop:
                end = min(start + max(1, size // self._candidate_cost()), stop)
                yield start, end
                start, size = end, min(2 * size, STEP_CANDIDATES)

    def _candidate_cost(self) -> int:
        """Return the work to test one candidate, relative to that for a circle."""
        return 1 + len(self.vertices) // EDGES_PER_DISTANCE

    def need_bytes(self) -> int:
        """Estimate the memory for the matches, and for the reply or the logged result."""
        zset = self.zset
        if zset is None:
            return 0
        count = _ranks_in(zset, self._area())[1]
        kept = min(self.count or count, count)
        copies = (kept if self.any else count) + 2 * kept
        return copies * zset.memory_bytes() // len(zset)

    def _read_option(self, at: int, name: bytes) -> int:
        """Parse an option common to all searches; return the position after it."""
        if name == b"WITHDIST":
            self.with_distance = True
        elif name == b"WITHHASH":
            self.with_hash = True
        elif name == b"WITHCOORD":
            self.with_coord = True
        elif name == b"ANY":
            self.any = True
        elif name == b"ASC":
            self.order = ASCENDING
        elif name == b"DESC":
            self.order = DESCENDING
        elif name == b"COUNT" and at + 1 < len(self.argv):
            self.count = parse_int64(self.argv[at + 1])
            if self.count <= 0:
                raise CommandError(b"ERR COUNT must be > 0")
            return at + 2
        else:
            raise BadSyntax
        return at + 1

    def _check_options(self, store_name: bytes) -> None:
        if self.target is not None and (self.with_distance or self.with_hash or self.with_coord):
            raise CommandError(
                b"ERR %b is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
                % store_name
            )
        if not self.has_center and not self.vertices:
            raise CommandError(
                b"ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for "
                + quoted(self.argv[0])
            )
        if self.width < 0 and not self.vertices:
            raise CommandError(
                b"ERR exactly one of BYRADIUS and BYBOX can be specified for "
                + quoted(self.argv[0])
            )
        if self.any and not self.count:
            raise CommandError(b"ERR the ANY argument requires COUNT argument")

    def _find(
        self, area: Area | Polygon, candidates: Candidates, held: list[list[Any]]
    ) -> Steps[list[Match]]:
        """Return the matches in the requested order, limited to COUNT."""
        found: list[Match] = []
        held.append(found)
        yield from self._collect(area, candidates, found)
        if not self.order:
            return found[: self.count] if self.count else found
        if not 0 < self.count < len(found):
            return (yield from self._sorted(found, len(found), held))
        nearest = yield from self._sorted(found, self.count + 1, held)
        if not self._keeps_scan_order and (yield from has_ties(nearest)):
            return (yield from partly_sorted(found, self.count, self.order == DESCENDING))
        nearest.pop()
        return nearest

    def _sorted(self, found: list[Match], wanted: int, held: list[list[Any]]) -> Steps[list[Match]]:
        """Return the first matches by distance. Equally distant ones stay in scan order."""
        reverse = self.order == DESCENDING
        if len(found) <= STEP_SORTED:
            return sorted(found, key=_distance_of, reverse=reverse)[:wanted]
        runs: list[list[Match]] = []
        for start in range(0, len(found), STEP_SORTED):
            runs.append(found[start : start + STEP_SORTED])
            held.append(runs[-1])
            runs[-1].sort(key=_distance_of, reverse=reverse)
            yield 0
        merged = merge(*runs, key=_distance_of, reverse=reverse)
        nearest: list[Match] = []
        held.append(nearest)
        while len(nearest) < wanted:
            nearest += islice(merged, min(STEP_CANDIDATES, wanted - len(nearest)))
            yield 0
        return nearest

    def _collect(
        self, area: Area | Polygon, candidates: Candidates, found: list[Match]
    ) -> Steps[None]:
        """Append the candidates that lie in the area to `found`; with ANY, stop at COUNT."""
        limit = self.count if self.any else 0
        for members, scores in candidates:
            found += area.matches(scores, members)
            if 0 < limit <= len(found):
                del found[limit:]
                return
            yield 0

    def _replies(
        self, area: Area | Polygon, candidates: Candidates, held: list[list[Any]]
    ) -> Steps[Reply]:
        found = yield from self._find(area, candidates, held)
        replies: list[Reply] = []
        for start in range(0, len(found), STEP_CANDIDATES):
            some = found[start : start + STEP_CANDIDATES]
            if self.with_distance or self.with_hash or self.with_coord:
                replies += [self._details(match) for match in some]
            else:
                replies += [member for _, member, _ in some]
            yield 0
        return replies

    def _details(self, match: Match) -> Reply:
        distance_m, member, score = match
        parts: list[Reply] = [member]
        if self.with_distance:
            parts.append(distance_reply(distance_m / self.unit_m))
        if self.with_hash:
            parts.append(int(score))
        if self.with_coord:
            parts.append(point_reply(decode(score)))
        return parts


def _ranks_in(zset: ZSet, area: Area | Polygon) -> tuple[list[tuple[int, int]], int]:
    """Return the ranges of ranks in the cells that cover an area, and their total length."""
    order, count = zset.order, 0
    cells: list[tuple[int, int]] = []
    for low, high in area.score_ranges():
        start, stop = (
            order.rank_of_score(float(low), False),
            order.rank_of_score(float(high), False),
        )
        cells.append((start, stop))
        count += stop - start
    return cells, count


def _parse_length(raw: bytes, error: bytes) -> float:
    try:
        return parse_score(raw)
    except NotAFloat:
        raise CommandError(error) from None
