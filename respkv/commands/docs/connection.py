"""Commands of a connection."""

from typing import Final

from respkv.commands.docs.text import Text

TEXTS: Final = {
    "AUTH": Text(
        "Authenticate to the server",
        since="1.0.0",
        complexity="O(N) where N is the number of passwords defined for the user",
        syntax="[username@6.0.0] password",
        history=(("6.0.0", "Added ACL style (username and password)."),),
    ),
    "CLIENT": Text(
        "A container for client connection commands",
        since="2.4.0",
        complexity="Depends on subcommand.",
    ),
    "CLIENT|CACHING": Text(
        "Instruct the server about tracking or not keys in the next request",
        since="6.0.0",
        syntax="mode(YES | NO)",
    ),
    "CLIENT|GETNAME": Text(
        "Get the current connection name",
        since="2.6.9",
    ),
    "CLIENT|GETREDIR": Text(
        "Get tracking notifications redirection client ID if any",
        since="6.0.0",
    ),
    "CLIENT|HELP": Text(
        "Show helpful text about the different subcommands",
        since="5.0.0",
    ),
    "CLIENT|ID": Text(
        "Returns the client ID for the current connection",
        since="5.0.0",
    ),
    "CLIENT|INFO": Text(
        "Returns information about the current client connection.",
        since="6.2.0",
    ),
    "CLIENT|KILL": Text(
        "Kill the connection of a client",
        since="2.4.0",
        complexity="O(N) where N is the number of client connections",
        syntax="filter(ip:port:string@<2.8.12 | new-format([ID client-id:integer@2.8.12] | "
        "[TYPE normal_master_slave_pubsub(NORMAL | MASTER@3.2.0 | SLAVE | REPLICA@5.0.0 | "
        "PUBSUB)@2.8.12] | [USER username] | [ADDR ip:port:string] | "
        "[LADDR ip:port:string@6.2.0] | [SKIPME yes/no:string])...)",
        history=(
            ("2.8.12", "Added new filter format."),
            ("2.8.12", "`ID` option."),
            ("3.2.0", "Added `master` type in for `TYPE` option."),
            (
                "5.0.0",
                "Replaced `slave` `TYPE` with `replica`. `slave` still supported for backward "
                "compatibility.",
            ),
            ("6.2.0", "`LADDR` option."),
        ),
    ),
    "CLIENT|LIST": Text(
        "Get the list of client connections",
        since="2.4.0",
        complexity="O(N) where N is the number of client connections",
        syntax="[TYPE normal_master_replica_pubsub(NORMAL | MASTER | REPLICA | PUBSUB)@5.0.0] "
        "[ID id(client-id:integer...)@6.2.0]",
        history=(
            ("2.8.12", "Added unique client `id` field."),
            ("5.0.0", "Added optional `TYPE` filter."),
            ("6.0.0", "Added `user` field."),
            (
                "6.2.0",
                "Added `argv-mem`, `tot-mem`, `laddr` and `redir` fields and the optional `ID` "
                "filter.",
            ),
            ("7.0.0", "Added `resp`, `multi-mem`, `rbs` and `rbp` fields."),
            ("7.0.3", "Added `ssub` field."),
        ),
    ),
    "CLIENT|NO-EVICT": Text(
        "Set client eviction mode for the current connection",
        since="7.0.0",
        syntax="enabled(ON | OFF)",
    ),
    "CLIENT|NO-TOUCH": Text(
        "Controls whether commands alter the LRU/LFU of keys",
        since="7.2.0",
        syntax="enabled(ON | OFF)",
    ),
    "CLIENT|PAUSE": Text(
        "Stop processing commands from clients for some time",
        since="2.9.50",
        syntax="timeout:integer [mode(WRITE | ALL)@6.2.0]",
        history=(("6.2.0", "`CLIENT PAUSE WRITE` mode added along with the `mode` option."),),
    ),
    "CLIENT|REPLY": Text(
        "Instruct the server whether to reply to commands",
        since="3.2.0",
        syntax="on_off_skip(ON | OFF | SKIP)",
    ),
    "CLIENT|SETINFO": Text(
        "Set client or connection specific info",
        since="7.2.0",
        syntax="attr(LIB-NAME libname | LIB-VER libver)",
    ),
    "CLIENT|SETNAME": Text(
        "Set the current connection name",
        since="2.6.9",
        syntax="connection-name",
    ),
    "CLIENT|TRACKING": Text(
        "Enable or disable server assisted client side caching support",
        since="6.0.0",
        complexity="O(1). Some options may introduce additional complexity.",
        syntax="status(ON | OFF) [REDIRECT client-id:integer] [PREFIX prefix...!] [BCAST] [OPTIN] "
        "[OPTOUT] [NOLOOP]",
    ),
    "CLIENT|TRACKINGINFO": Text(
        "Return information about server assisted client side caching for the current connection",
        since="6.2.0",
    ),
    "CLIENT|UNBLOCK": Text(
        "Unblock a client blocked in a blocking command from a different connection",
        since="5.0.0",
        complexity="O(log N) where N is the number of client connections",
        syntax="client-id:integer [timeout_error(TIMEOUT | ERROR)]",
    ),
    "CLIENT|UNPAUSE": Text(
        "Resume processing of clients that were paused",
        since="6.2.0",
        complexity="O(N) Where N is the number of paused clients",
    ),
    "ECHO": Text(
        "Echo the given string",
        since="1.0.0",
        syntax="message",
    ),
    "HELLO": Text(
        "Handshake with Redis",
        since="6.0.0",
        syntax="[arguments(protover:integer [AUTH username_password(username password)] "
        "[SETNAME clientname])]",
        history=(
            (
                "6.2.0",
                "`protover` made optional; when called without arguments the command reports the "
                "current connection's context.",
            ),
        ),
    ),
    "PING": Text(
        "Ping the server",
        since="1.0.0",
        syntax="[message]",
    ),
    "QUIT": Text(
        "Close the connection",
        since="1.0.0",
    ),
    "RESET": Text(
        "Reset the connection",
        since="6.2.0",
    ),
    "SELECT": Text(
        "Change the selected database for the current connection",
        since="1.0.0",
        syntax="index:integer",
    ),
}
