"""Commands that publish and subscribe."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "PSUBSCRIBE": Text(
        "Listen for messages published to channels matching the given patterns",
        since="2.0.0",
        complexity="O(N) where N is the number of patterns the client is already subscribed to.",
        syntax="pattern(pattern)...",
    ),
    "PUBLISH": Text(
        "Post a message to a channel",
        since="2.0.0",
        complexity="O(N+M) where N is the number of clients subscribed to the receiving channel "
        "and M is the total number of subscribed patterns (by any client).",
        syntax="channel message",
    ),
    "PUBSUB": Text(
        "A container for Pub/Sub commands",
        since="2.8.0",
        complexity="Depends on subcommand.",
    ),
    "PUBSUB|CHANNELS": Text(
        "List active channels",
        since="2.8.0",
        complexity="O(N) where N is the number of active channels, and assuming constant time "
        "pattern matching (relatively short channels and patterns)",
        syntax="[pattern]",
    ),
    "PUBSUB|HELP": Text(
        "Show helpful text about the different subcommands",
        since="6.2.0",
    ),
    "PUBSUB|NUMPAT": Text(
        "Get the count of unique patterns pattern subscriptions",
        since="2.8.0",
    ),
    "PUBSUB|NUMSUB": Text(
        "Get the count of subscribers for channels",
        since="2.8.0",
        complexity="O(N) for the NUMSUB subcommand, where N is the number of requested channels",
        syntax="[channel...]",
    ),
    "PUBSUB|SHARDCHANNELS": Text(
        "List active shard channels",
        since="7.0.0",
        complexity="O(N) where N is the number of active shard channels, and assuming constant "
        "time pattern matching (relatively short shard channels).",
        syntax="[pattern]",
    ),
    "PUBSUB|SHARDNUMSUB": Text(
        "Get the count of subscribers for shard channels",
        since="7.0.0",
        complexity="O(N) for the SHARDNUMSUB subcommand, where N is the number of requested shard "
        "channels",
        syntax="[shardchannel...]",
    ),
    "PUNSUBSCRIBE": Text(
        "Stop listening for messages posted to channels matching the given patterns",
        since="2.0.0",
        complexity="O(N+M) where N is the number of patterns the client is already subscribed and "
        "M is the number of total patterns subscribed in the system (by any client).",
        syntax="[pattern...]",
    ),
    "SPUBLISH": Text(
        "Post a message to a shard channel",
        since="7.0.0",
        complexity="O(N) where N is the number of clients subscribed to the receiving shard "
        "channel.",
        syntax="shardchannel message",
    ),
    "SSUBSCRIBE": Text(
        "Listen for messages published to the given shard channels",
        since="7.0.0",
        complexity="O(N) where N is the number of shard channels to subscribe to.",
        syntax="shardchannel...",
    ),
    "SUBSCRIBE": Text(
        "Listen for messages published to the given channels",
        since="2.0.0",
        complexity="O(N) where N is the number of channels to subscribe to.",
        syntax="channel...",
    ),
    "SUNSUBSCRIBE": Text(
        "Stop listening for messages posted to the given shard channels",
        since="7.0.0",
        complexity="O(N) where N is the number of clients already subscribed to a shard channel.",
        syntax="[shardchannel...]",
    ),
    "UNSUBSCRIBE": Text(
        "Stop listening for messages posted to the given channels",
        since="2.0.0",
        complexity="O(N) where N is the number of clients already subscribed to a channel.",
        syntax="[channel...]",
    ),
}
