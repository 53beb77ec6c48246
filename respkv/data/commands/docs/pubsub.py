"""Documentation of the publish/subscribe commands."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, Text

_CHANNELS: Final = "O(N) for N channels"

TEXTS: Final = {
    "PSUBSCRIBE": Text(
        "Receive messages from every channel whose name matches one of the glob patterns",
        since="2.0.0",
        complexity="O(N) for N patterns",
        syntax="pattern(pattern)...",
    ),
    "PUBLISH": Text(
        "Send a message to a channel's subscribers on all nodes; in cluster mode the reply counts "
        "only this node's",
        since="2.0.0",
        complexity="O(N + P) for N receivers and P patterns whose literal prefix matches the "
        "channel",
        syntax="channel message",
    ),
    "PUBSUB": Text(
        "Report which channels and patterns have subscribers",
        since="2.8.0",
        complexity=BY_SUBCOMMAND,
    ),
    "PUBSUB|CHANNELS": Text(
        "Name the channels that have subscribers",
        since="2.8.0",
        complexity="O(N) for N channels with subscribers",
        syntax="[pattern]",
    ),
    "PUBSUB|HELP": Text(
        HELP_SUMMARY,
        since="6.2.0",
    ),
    "PUBSUB|NUMPAT": Text(
        "Count the distinct patterns that have subscribers",
        since="2.8.0",
        complexity="O(N) for N patterns with subscribers",
    ),
    "PUBSUB|NUMSUB": Text(
        "Count each named channel's subscribers, leaving out pattern subscriptions",
        since="2.8.0",
        complexity=_CHANNELS,
        syntax="[channel...]",
    ),
    "PUBSUB|SHARDCHANNELS": Text(
        "Name the shard channels that have subscribers",
        since="7.0.0",
        complexity="O(N) for N shard channels with subscribers",
        syntax="[pattern]",
    ),
    "PUBSUB|SHARDNUMSUB": Text(
        "Count each named shard channel's subscribers",
        since="7.0.0",
        complexity=_CHANNELS,
        syntax="[shardchannel...]",
    ),
    "PUNSUBSCRIBE": Text(
        "Cancel the named pattern subscriptions, or all of them",
        since="2.0.0",
        complexity="O(N) for N patterns",
        syntax="[pattern...]",
    ),
    "SPUBLISH": Text(
        "Send a message to a shard channel's subscribers, at the leader of its slot",
        since="7.0.0",
        complexity="O(N) for N receivers",
        syntax="shardchannel message",
    ),
    "SSUBSCRIBE": Text(
        "Receive messages from shard channels; in cluster mode, for as long as this node leads "
        "their slot",
        since="7.0.0",
        complexity=_CHANNELS,
        syntax="shardchannel...",
    ),
    "SUBSCRIBE": Text(
        "Receive the messages that are sent to the named channels from now on",
        since="2.0.0",
        complexity=_CHANNELS,
        syntax="channel...",
    ),
    "SUNSUBSCRIBE": Text(
        "Cancel the named shard channel subscriptions, or all of them",
        since="7.0.0",
        complexity=_CHANNELS,
        syntax="[shardchannel...]",
    ),
    "UNSUBSCRIBE": Text(
        "Cancel the named channel subscriptions, or all of them",
        since="2.0.0",
        complexity=_CHANNELS,
        syntax="[channel...]",
    ),
}
