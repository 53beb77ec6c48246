"""ACL synchronization between nodes: RPCs that fetch the users or make peers reload them."""

from collections.abc import Callable
from typing import Final

from respkv.base.errors import LeadersChanged
from respkv.data.keyspace.cluster_wide.users import Users
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.replication.cluster.view import ClusterView
from respkv.server.member.multiraft.node_rpc import Answered, NodeRpc
from respkv.server.node.node import Node

REFRESH_USERS: Final = b"USERS"  # makes a peer load all committed ACL changes
BEFORE: Final = b"BEFORE"  # its optional arguments: one of these, and the id of a change
AFTER: Final = b"AFTER"
GET_USERS: Final = b"USERS-WANTED"  # the reply is a dump of the current users


class AclSync:
    """Announces ACL changes to peers, and fetches the ACL for a node that has no replica yet.

    `has_joined` is true for a node that joined after bootstrap.
    """

    def __init__(self, node: Node, view: ClusterView, calls: NodeRpc, has_joined: bool) -> None:
        self._node = node
        self._view = view
        self._calls = calls
        calls.handlers[REFRESH_USERS] = self._handle_refresh
        calls.handlers[GET_USERS] = self._handle_users_request
        if has_joined:
            node.users.mark_unverified_if_new()

    def notify_peers(self, change: int, has_ended: bool, then: Callable[[], None]) -> None:
        """Make the reachable peers load the current ACL, and then call `then`.

        All nodes pause conditional commands from the call before a change until the one after it.
        """
        others, name = self._view.reachable_peers(), b"%d" % change
        argv = [REFRESH_USERS, AFTER if has_ended else BEFORE, name]

        def notify() -> None:
            self._calls.call(others, argv, lambda _: then())

        if has_ended:
            self._node.conditional.resume(name)
            notify()
        else:
            self._node.conditional.pause(name, notify)

    def _handle_refresh(self, _: int, argv: Argv, answered: Answered) -> None:
        node = self._node

        def refreshed() -> None:
            if argv[1:2] == [AFTER]:
                node.conditional.resume(argv[2])
            answered(OK)

        if argv[1:2] == [BEFORE]:
            node.conditional.pause(argv[2], lambda: node.users.refresh(refreshed))
        else:
            node.users.refresh(refreshed)

    def confirm(self, done: Callable[[bool], None]) -> None:
        """Confirm that the ACL is current, through a local replica or else through a remote leader.

        A new node may wait a long time for its first replica.
        """
        node, view = self._node, self._view
        if any([replica.applied_index for replica in node.replicas()]):
            node.confirm_users(done)
            return
        leaders = set(map(view.live_leader, range(view.partitions))) - {0, view.own_number}
        if node.loading or not leaders:
            node.confirm_users(done)
            return

        def answered(replies: dict[int, Reply]) -> None:
            dump = replies.get(min(leaders))
            if isinstance(dump, bytes):
                users = Users()
                users.load(dump)
                node.users.learn(users)
            done(isinstance(dump, bytes))

        self._calls.call([min(leaders)], [GET_USERS], answered)

    def _handle_users_request(self, _: int, argv: Argv, answered: Answered) -> None:
        def confirmed(are_current: bool) -> None:
            users = self._node.users.newest() if are_current else None
            answered(LeadersChanged() if users is None else users.dump())

        self._node.confirm_users(confirmed)
