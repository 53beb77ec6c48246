"""The member list: the initial cluster with node replacements applied."""

import pytest

from respkv.replication.cluster.initial_cluster import InitialCluster, Member
from respkv.replication.cluster.replacements import (
    MemberList,
    Replacement,
    decode_replacements,
    encode_replacements,
    joined_node_number,
)


def member(digit: str, port: int) -> Member:
    return Member(digit * 40, "", port, port + 10_000, "", "host")


INITIAL_CLUSTER = InitialCluster(
    "c", 16, 3, [member(digit, port) for port, digit in enumerate("123", 7001)]
)
NEW, NEWER = member("a", 7003), member("b", 7003)


def test_a_replacement_takes_the_ring_position_of_the_old_node() -> None:
    member_list = MemberList(INITIAL_CLUSTER, [Replacement("3" * 40, NEW)])
    number = joined_node_number(NEW.node_id)
    assert [member_list.successor(old) for old in (1, 2, 3)] == [1, 2, number]
    assert sorted(member_list.members()) == [1, 2, number]
    assert member_list.number_of("3" * 40) == 0
    assert member_list.number_of(NEW.node_id) == number
    assert member_list.ring_id(number) == "3" * 40


def test_a_replacement_can_be_replaced() -> None:
    member_list = MemberList(INITIAL_CLUSTER, [Replacement("3" * 40, NEW)])
    assert member_list.merge([Replacement(NEW.node_id, NEWER)])
    assert member_list.successor(3) == joined_node_number(NEWER.node_id)
    assert sorted(member_list.members()) == [1, 2, joined_node_number(NEWER.node_id)]
    again = MemberList(
        INITIAL_CLUSTER, decode_replacements(encode_replacements(member_list.replacements))
    )
    assert again.members().keys() == member_list.members().keys()
    assert not again.merge(member_list.replacements)


def test_only_a_current_member_can_be_replaced() -> None:
    member_list = MemberList(INITIAL_CLUSTER, [Replacement("3" * 40, NEW)])
    with pytest.raises(ValueError, match="cannot replace"):
        member_list.merge([Replacement("3" * 40, NEWER)])
    with pytest.raises(ValueError, match="cannot replace"):
        member_list.merge([Replacement("f" * 40, NEWER)])


@pytest.mark.parametrize("text", ["x", "{}x", "[1]", '[{"old_id":"3"}]', '[{"member":{}}]'])
def test_malformed_replacements_are_refused(text: str) -> None:
    with pytest.raises(ValueError):
        decode_replacements(text)
    assert encode_replacements([]) == "[]"
    assert decode_replacements("") == []
