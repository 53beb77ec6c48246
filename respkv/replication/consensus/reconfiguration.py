"""Plans a partition's membership change as a sequence of individually safe configurations."""

from collections.abc import Callable, Collection

from respkv.replication.consensus.configuration import Configuration


def next_configuration(
    current: Configuration,
    wanted: list[int],
    members: Collection[int],
    rank: Callable[[int], int],
    may_learn: Callable[[int], bool],
    has_caught_up: Callable[[int], bool],
) -> Configuration | None:
    """Return the next configuration on the way to the voters `wanted`; None: nothing to do yet.

    New replicas catch up as learners first. A lost voter, one that is not among the cluster's
    `members`, is removed before they are promoted. Other voters are replaced in a single joint
    configuration. No voter goes while one of a lower `rank` of health stays. See
    consensus/DESIGN.md.
    """
    voters = current.voters
    if current.outgoing:
        return Configuration(voters, current.learners)
    joining = [number for number in wanted if number not in voters]
    learners = [number for number in joining if may_learn(number)]
    if set(learners) != set(current.learners):
        return Configuration(voters, learners)
    ready = [number for number in learners if has_caught_up(number)]
    leaving = [number for number in voters if number not in wanted]
    lost = [number for number in leaving if number not in members]
    if lost and (ready or len(voters) > len(wanted)):
        return Configuration([number for number in voters if number != lost[0]], learners)
    if lost or not (joining or leaving):
        return None
    if not leaving and ready:
        rest = [number for number in learners if number != ready[0]]
        return Configuration([*voters, ready[0]], rest)
    leaving.sort(key=rank)
    removed = leaving if joining else leaving[:1]
    if any([rank(at) < rank(gone) for at in voters if at not in removed for gone in removed]):
        return None
    if not joining:
        return Configuration([number for number in voters if number != leaving[0]], [])
    if len(ready) == len(joining):
        return Configuration(wanted, [], outgoing=voters)
    return None


def with_consent_of_each_half(current: Configuration, change: Configuration) -> Configuration:
    """Return the configuration that begins a change, such that no half of the voters can miss it.

    A single change commits with a majority of the new voters, and half of an even number of old
    ones can be that. A joint configuration needs more than half. A takeover relies on this.
    """
    if current.outgoing or len(current.voters) % 2 or change.voters == current.voters:
        return change
    return Configuration(change.voters, change.learners, outgoing=current.voters)
