"""What all sessions of a proxy share."""

from dataclasses import dataclass

from respkv.proxy.client_socket import Handler
from respkv.proxy.host import Address, Host
from respkv.proxy.link_queue import LinkQueue
from respkv.proxy.nodes import Nodes, NodesOwner
from respkv.proxy.report import Report
from respkv.proxy.scripts import Scripts
from respkv.proxy.tickets import Tickets


@dataclass(frozen=True)
class Options:
    """The settings of a proxy."""

    nodes: list[Address]
    give_up_seconds: float = 0.0  # for all libraries; 0: by library
    has_certificate: bool = False


class Shared:
    """The sessions, their node, and the queue of those that need a connection to it."""

    def __init__(self, host: Host, options: Options, owner: NodesOwner) -> None:
        self.host = host
        self.options = options
        self.report = Report()
        self.scripts = Scripts()
        self.tickets = Tickets(host)
        self.nodes = Nodes(host, options.nodes, self.report, owner)
        self.sessions: dict[Handler, None] = {}
        self.links = LinkQueue(self.nodes)
