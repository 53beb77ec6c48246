"""Documentation of the commands that manage client connections."""

from typing import Final

from respkv.data.commands.docs.text import BY_SUBCOMMAND, HELP_SUMMARY, Text

_FILTERS = (
    "NAME name",
    "FLAGS flags",
    "LIB-NAME name",
    "LIB-VER version",
    "DB db:integer",
    "CAPA capa",
    "IP ip",
)
_KILL_FILTERS = ("USER username", "ADDR ip:port:string", "LADDR ip:port:string")
_NEWER_FILTERS = (
    "[MAXAGE maxage:integer@8.0.0]",
    "[IDLE idle:integer@9.0.0]",
    *[f"[{each}@9.0.0]" for each in _FILTERS],
    *[
        f"[NOT-{each}@9.0.0]"
        for each in ("ID id:integer...", "TYPE type", *_KILL_FILTERS, *_FILTERS)
    ],
)

TEXTS: Final = {
    "AUTH": Text(
        "Log in as the named user, or as `default`",
        since="1.0.0",
        complexity="O(N) for a user with N passwords",
        syntax="[username@6.0.0] password",
        history=(("6.0.0", "A user name may precede the password."),),
    ),
    "CLIENT": Text(
        "Inspect and control client connections",
        since="2.4.0",
        complexity=BY_SUBCOMMAND,
    ),
    "CLIENT|CACHING": Text(
        "Opt the next command's keys in to tracking (OPTIN mode) or out of it (OPTOUT mode)",
        since="6.0.0",
        syntax="mode(YES | NO)",
    ),
    "CLIENT|CAPA": Text(
        "Only sets a field in CLIENT LIST, because followers forward writes and never redirect",
        since="8.0.0",
        syntax="capability...",
    ),
    "CLIENT|GETNAME": Text(
        "Return this connection's name, or null if it has none",
        since="2.6.9",
    ),
    "CLIENT|GETREDIR": Text(
        "Return the ID of the client that receives this connection's invalidations; 0 without a "
        "redirect, -1 without tracking",
        since="6.0.0",
    ),
    "CLIENT|HELP": Text(
        HELP_SUMMARY,
        since="5.0.0",
    ),
    "CLIENT|ID": Text(
        "Return the number that identifies this connection",
        since="5.0.0",
    ),
    "CLIENT|INFO": Text(
        "Return this connection's line of CLIENT LIST",
        since="6.2.0",
    ),
    "CLIENT|KILL": Text(
        "Disconnect the clients that match an address or all of the given filters",
        since="2.4.0",
        complexity="O(N) for N connected clients",
        syntax="filter(ip:port:string@<2.8.12 | new-format([ID client-id:integer@2.8.12] | "
        "[TYPE normal_master_slave_pubsub(NORMAL | MASTER@3.2.0 | SLAVE | REPLICA@5.0.0 | "
        "PUBSUB)@2.8.12] | [USER username] | [ADDR ip:port:string] | "
        "[LADDR ip:port:string@6.2.0] | [SKIPME skipme(YES | NO)] | "
        f"{' | '.join(_NEWER_FILTERS)})...)",
        history=(
            ("2.8.12", "Filters can be given in place of a single address."),
            ("2.8.12", "Clients can be selected by `ID`."),
            ("3.2.0", "`TYPE` accepts `master`, which matches no client of respkv."),
            (
                "5.0.0",
                "`TYPE` accepts `replica` as a synonym of `slave`; neither matches a client of "
                "respkv.",
            ),
            (
                "6.2.0",
                "Clients can be selected by the local address that they connected to (`LADDR`).",
            ),
        ),
    ),
    "CLIENT|LIST": Text(
        "Describe each client on one line; in replicated mode, the clients of all nodes",
        since="2.4.0",
        complexity="O(N) for N connected clients",
        syntax="[TYPE normal_master_replica_pubsub(NORMAL | MASTER | REPLICA | PUBSUB)@5.0.0] "
        "[ID id(client-id:integer...)@6.2.0] [SKIPME yes/no:string@8.1.0] "
        + " ".join([*[f"[{each}@8.1.0]" for each in _KILL_FILTERS], *_NEWER_FILTERS]),
        history=(
            ("2.8.12", "Each line has an `id`."),
            ("5.0.0", "Clients can be selected by `TYPE`."),
            ("6.0.0", "Each line has a `user`."),
            (
                "6.2.0",
                "Clients can be selected by `ID`. Each line has `laddr` and `redir`, as well as "
                "`argv-mem` and `tot-mem`.",
            ),
            (
                "7.0.0",
                "Each line has `resp` and `multi-mem`, as well as `rbs` and `rbp`, which respkv "
                "reports as 0.",
            ),
            ("7.0.3", "Each line has `ssub`, the number of shard channel subscriptions."),
        ),
    ),
    "CLIENT|NO-EVICT": Text(
        "Exempt this connection from eviction by maxmemory-clients",
        since="7.0.0",
        syntax="enabled(ON | OFF)",
    ),
    "CLIENT|NO-TOUCH": Text(
        "Keep this connection's reads, outside scripts, from counting as accesses for eviction",
        since="7.2.0",
        syntax="enabled(ON | OFF)",
    ),
    "CLIENT|PAUSE": Text(
        "Hold back all commands, or only writes, for a number of milliseconds",
        since="3.0.0",
        syntax="timeout:integer [mode(WRITE | ALL)@6.2.0]",
        history=(("6.2.0", "The pause can be limited to writes (`WRITE`)."),),
    ),
    "CLIENT|REPLY": Text(
        "Turn this connection's replies on or off, or suppress the next one",
        since="3.2.0",
        syntax="on_off_skip(ON | OFF | SKIP)",
    ),
    "CLIENT|SETINFO": Text(
        "Record the client library's name or version, for CLIENT LIST",
        since="7.2.0",
        syntax="attr(LIB-NAME libname | LIB-VER libver)",
    ),
    "CLIENT|SETNAME": Text(
        "Label this connection in CLIENT LIST and the slow log",
        since="2.6.9",
        syntax="connection-name",
    ),
    "CLIENT|TRACKING": Text(
        "Start or stop sending invalidation messages for keys that this client may have cached",
        since="6.0.0",
        complexity="Grows with the number of prefixes",
        syntax="status(ON | OFF) [REDIRECT client-id:integer] [PREFIX prefix...!] [BCAST] [OPTIN] "
        "[OPTOUT] [NOLOOP]",
    ),
    "CLIENT|TRACKINGINFO": Text(
        "Return this connection's tracking flags, redirect target and prefixes",
        since="6.2.0",
        complexity="O(N) for N prefixes",
    ),
    "CLIENT|UNBLOCK": Text(
        "End another client's blocking command or WAIT, as a timeout or with an error",
        since="5.0.0",
        syntax="client-id:integer [timeout_error(TIMEOUT | ERROR)]",
    ),
    "CLIENT|UNPAUSE": Text(
        "End a CLIENT PAUSE WRITE before its timeout",
        since="6.2.0",
        complexity="O(N) for N paused clients",
    ),
    "ECHO": Text(
        "Reply with the message unchanged",
        since="1.0.0",
        syntax="message",
    ),
    "HELLO": Text(
        "Choose RESP2 or RESP3, optionally log in, and return the server's properties",
        since="6.0.0",
        syntax="[arguments(protover:integer [AUTH username_password(username password)] "
        "[SETNAME clientname])]",
        history=(
            (
                "6.2.0",
                "Without `protover`, the properties are returned and the protocol stays as it is.",
            ),
        ),
    ),
    "PING": Text(
        "Reply with PONG, or with the message if there is one",
        since="1.0.0",
        syntax="[message]",
    ),
    "QUIT": Text(
        "Disconnect after all earlier replies have been sent",
        since="1.0.0",
    ),
    "RESET": Text(
        "Put this connection back into the state of a new one",
        since="6.2.0",
        complexity="O(N) for N subscriptions, watched keys and queued commands",
    ),
    "SELECT": Text(
        "Switch this connection to another database; cluster mode has only database 0",
        since="1.0.0",
        syntax="index:integer",
    ),
}
