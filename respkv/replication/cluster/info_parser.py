"""Parsers for the replies to INFO, CLUSTER INFO and CLUSTER NODES."""

from typing import Any, Final

RECENT_SECONDS: Final = 30  # which the counts of `respkv_recent` cover
ALARM_PREFIX: Final = "alarm_"  # of the INFO field that holds an alarm's message
CLIENT_WARNING_PREFIX: Final = "client_warning_"  # likewise: how a client library will fail
CLIENT_ADVICE_PREFIX: Final = "client_advice_"  # the next step for that warning


def parse_info(info: str) -> dict[str, str]:
    """Return the fields of a reply to INFO or CLUSTER INFO."""
    lines = [line.partition(":") for line in info.split("\r\n") if not line.startswith("#")]
    return {name: value for name, colon, value in lines if colon}


def parse_info_value(value: str) -> dict[str, str]:
    """Parse a compound INFO value, such as `calls=3,usec=554`."""
    parts = [part.partition("=") for part in value.split(",")]
    return {name: text for name, equals, text in parts if equals}


def parse_cluster_nodes(nodes: str) -> list[dict[str, Any]]:
    """Parse a CLUSTER NODES reply into one record per node, sorted by address."""
    found = []
    for line in nodes.splitlines():
        node_id, address, flags, _, _, _, term, link, *words = line.split(" ")
        host, _, ports = address.partition(",")[0].rpartition(":")
        port, _, bus_port = ports.partition("@")
        bounds = [word.split("-") for word in words]  # one slot, or the first and the last
        ranges = [[int(bound[0]), int(bound[-1])] for bound in bounds]
        found.append(
            {
                "id": node_id,
                "host": host,
                "port": int(port),
                "bus_port": int(bus_port),
                "asked": "myself" in flags,
                "up": link == "connected" and "fail" not in flags,
                "term": int(term),
                "slots": sum([last - first + 1 for first, last in ranges]),
                "ranges": ranges,
            }
        )
    return sorted(found, key=lambda node: (node["host"], node["port"]))


def parse_partitions(info: str) -> list[dict[str, Any]]:
    """Parse INFO partitions into one record per partition that the node votes in."""
    return partitions_in(parse_info(info))


def partitions_in(info: dict[str, str]) -> list[dict[str, Any]]:
    """Like `parse_partitions`, for a result of `parse_info`."""
    partitions = []
    for name, value in info.items():
        number = name.removeprefix("partition")
        if number == name or not number.isdigit():
            continue
        fields = parse_info_value(value)
        lags = [lag.split(":") for lag in fields.pop("lag").split("/") if lag]
        role = fields.pop("role")
        partition: dict[str, Any] = {"partition": int(number), "role": role}
        partition.update({field: int(text) for field, text in fields.items()})
        partition["lag"] = {peer: int(entries) for peer, entries in lags}
        partitions.append(partition)
    return partitions
