"""The steps by which a partition's leader moves its copies, each safe by itself."""

from collections.abc import Callable, Collection

from respkv.consensus.configuration import Configuration


def next_configuration(
    now: Configuration,
    wanted: list[int],
    members: Collection[int],
    may_learn: Callable[[int], bool],
    has_caught_up: Callable[[int], bool],
) -> Configuration | None:
    """Return the next step towards `wanted` as the voters; None: nothing to do yet.

    Newcomers learn first. A lost voter, which is not among the cluster's `members`, leaves before
    they vote; all others leave in the same step: see consensus/DESIGN.md.
    """
    voters = now.voters
    if now.outgoing:
        return Configuration(voters, now.learners)
    coming = [number for number in wanted if number not in voters]
    learners = [number for number in coming if may_learn(number)]
    if set(learners) != set(now.learners):
        return Configuration(voters, learners)
    ready = [number for number in learners if has_caught_up(number)]
    leaving = [number for number in voters if number not in wanted]
    lost = [number for number in leaving if number not in members]
    if lost and (ready or len(voters) > len(wanted)):
        return Configuration([number for number in voters if number != lost[0]], learners)
    if lost or not (coming or leaving):
        return None
    if not leaving and ready:
        rest = [number for number in learners if number != ready[0]]
        return Configuration([*voters, ready[0]], rest)
    if not coming:
        return Configuration([number for number in voters if number != leaving[0]], [])
    if len(ready) == len(coming):
        return Configuration(wanted, [], outgoing=voters)
    return None
