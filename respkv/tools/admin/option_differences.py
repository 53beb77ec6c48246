"""Names the options that differ between nodes, and change what a client gets."""

from collections.abc import Collection
from typing import Final

from respkv.base.config.options import OPTIONS, UNIFORM
from respkv.base.config.secrets import HIDDEN
from respkv.tools.admin.health import Problem
from respkv.tools.admin.survey import Survey
from respkv.tools.remote.client import ErrorReply, RespClient

# INFO has these, with underscores, so they are compared without the permission for CONFIG GET.
_IN_INFO: Final = ("appendfsync", "maxclients", "maxmemory", "maxmemory-policy")


def read_options(client: RespClient) -> dict[str, str]:
    """Return a node's values of the options to compare; none if the user may not read them.

    Raises:
        Unreachable: the node does not respond.
    """
    try:
        return pairs_of(client.call("CONFIG", "GET", *UNIFORM))
    except ErrorReply:
        return {}


def pairs_of(reply: object) -> dict[str, str]:
    """Return the names and values in a reply like that of CONFIG GET."""
    words = list(map(str, reply)) if isinstance(reply, list) else []
    return dict(zip(words[::2], words[1::2], strict=True))


def option_differences(survey: Survey, ignored: Collection[str] = ()) -> list[Problem]:
    """Return a warning for each option that differs. A secret's values are never shown."""
    values = {
        at: {name: fields[key] for name in _IN_INFO if (key := name.replace("-", "_")) in fields}
        for at, fields in survey.infos.items()
    } | {at: options for at, options in survey.options.items() if options}
    found = []
    for name in UNIFORM:
        nodes: dict[str, list[str]] = {}
        for at in sorted(values, key=survey.addresses.__getitem__):
            value = values[at].get(name)  # an older release may lack the option
            if value or (value == "" and name not in HIDDEN):  # a hidden secret reads as empty
                nodes.setdefault(value, []).append(survey.addresses[at])
        if len(nodes) > 1 and name not in ignored:
            what = f"{name} differs between the nodes: {_groups(name, nodes)}"
            found.append({"what": what, "do": _advice(name)})
    return found


def _groups(name: str, nodes: dict[str, list[str]]) -> str:
    if name in HIDDEN:
        return "one value on " + "; another on ".join(map(", ".join, nodes.values()))
    return "; ".join([f"{each or 'empty'} on {', '.join(nodes[each])}" for each in sorted(nodes)])


def _advice(name: str) -> str:
    option = OPTIONS[name]
    if option.is_shared:
        step = f"run CONFIG SET {name} with the right value, which applies it to all nodes"
    elif option.mutable:
        step = f"run CONFIG SET {name} on each node, because it changes only that one"
    else:
        return "put the same value in every node's configuration, and restart them one at a time"
    step += ", and correct their configuration files"
    if name == "appendfsync":
        step += ". Until then, writes are only as durable as under the weakest policy"
    return step
