"""Bugs in what the server offers a proxy: seals, blocked tickets, their jobs, and notices."""

from tests.planted_bugs.bug import PlantedBug

_SEALS = "tests/client/test_seals.py::test_"
_SUPPORT = "tests/server/node/clients/test_proxy_support.py::test_"
_REQUESTS = "data/keyspace/positions/requests.py"
_ONCE = "data/commands/generic/once.py"
_UNBLOCK = "replication/replica/execution/unblock.py"
_CONFIRMATIONS = "replication/replica/core/confirmations.py"

BUGS = [
    PlantedBug(
        "seal: a later step runs",
        _REQUESTS,
        [("raise CommandError(SEALED)", "pass")],
        test=_SEALS + "a_seal_that_overtakes_its_request_survives_a_restart",
    ),
    PlantedBug(
        "seal: it needs a permission",
        "data/acl/selector.py",
        [(', b"RESPKV.SEAL"):', "):")],
        test=_SEALS + "a_seal_needs_a_login_but_no_permission_and_sees_only_its_users_requests",
    ),
    PlantedBug(
        "seal: a long reply takes the others with it",
        _REQUESTS,
        [("for size_max in (LARGE_BYTES, SHORT_BYTES):", "for size_max in ():")],
        test=_SEALS + "replies_above_the_limits_do_not_affect_the_other_steps[1]",
    ),
    PlantedBug(
        "seal: a shrunk record is evicted next",
        _REQUESTS,
        [("now_ms - record.used_ms <= RECENT_MS and", "False and")],
        test=_SEALS + "many_requests_with_large_replies_keep_their_steps",
    ),
    PlantedBug(
        "seal: it does not wait for the upgrade",
        _ONCE,
        [(", since=SEAL_SEMANTICS", "")],
        test=_SEALS + "seals_and_blocking_calls_wait_for_the_upgrade",
    ),
    PlantedBug(
        "seal: a simple read logs its reply",
        "server/frontend/once.py",
        [("command.name in _REPLICATED_READS", "False")],
        test=_SEALS + "the_log_has_a_simple_read_instead_of_its_reply",
    ),
    PlantedBug(
        "seal: a new leader blocks a call without its ticket",
        "replication/replica/core/blocking.py",
        [("call.wrapped = submitted.command, submitted.argvs[0]", "pass")],
        test=_SEALS + "a_blocked_call_keeps_its_ticket_under_a_new_leader",
    ),
    PlantedBug(
        "seal: a sealed call is served",
        _UNBLOCK,
        [
            (
                "if ticket is not None and _ends_by_ticket(keyspace, call, ticket):",
                "if ticket is not None and not keyspace.requests.is_new(ticket.client, ticket.number) and False:",
            )
        ],
        test=_SEALS + "a_sealed_or_superseded_call_is_not_served",
    ),
    PlantedBug(
        "seal: a blocked call supersedes nothing",
        _ONCE,
        [
            (
                "keyspace.requests.note_blocked(now_ms, keyspace.to_unix_ms(now_ms), context.semantics)",
                "pass",
            )
        ],
        test=_SEALS + "a_sealed_or_superseded_call_is_not_served",
    ),
    PlantedBug(
        "seal: a stored reply depends on the memory limit",
        _UNBLOCK,
        [("blocked_calls.stores_reply = ticket is not None", "pass")],
        test=_SEALS + "a_stored_reply_does_not_depend_on_the_memory_limit",
    ),
    PlantedBug(
        "seal: a snapshot forgets the ticket of a blocked call",
        "data/keyspace/blocked.py",
        [("call.ticket = Ticket(client, number, int(checksum))", "pass")],
        test=_SEALS + "a_checkpoint_keeps_the_tickets_of_blocked_calls_and_of_jobs",
    ),
    PlantedBug(
        "seal: a snapshot forgets the ticket of a job",
        "data/keyspace/deliveries.py",
        [("delivery.client, delivery.ticket = client, ticket", "pass")],
        test=_SEALS + "a_checkpoint_keeps_the_tickets_of_blocked_calls_and_of_jobs",
    ),
    PlantedBug(
        "seal: idle polls with tickets are logged",
        _ONCE,
        [("call is argv or keyspace.requests.is_new(argv[1], argv[2])", "call is argv")],
        test=_SEALS + "idle_workers_of_a_standalone_server_cost_no_disk_operation",
    ),
    PlantedBug(
        "seal: it keeps its own job",
        _ONCE,
        [("return_deliveries(keyspace, deliveries.tokens_of(client, sequence, sequence))", "pass")],
        test=_SEALS + "a_seal_returns_the_job_of_its_request",
    ),
    PlantedBug(
        "seal: it confirms no earlier job",
        _ONCE,
        [("deliveries.remove(token)", "pass")],
        test=_SEALS + "a_later_seal_confirms_a_job",
    ),
    PlantedBug(
        "seal: a return keeps the stored reply",
        "data/commands/deliveries.py",
        [("keyspace.requests.erase(delivery.client, delivery.ticket)", "pass")],
        test=_SEALS + "a_seal_returns_the_job_of_its_request",
    ),
    PlantedBug(
        "seal: a job returns before its seal",
        _CONFIRMATIONS,
        [("delivery.taken_ms + SEAL_MS", "delivery.taken_ms")],
        test=_SEALS + "without_a_seal_a_job_returns_after_a_minute_and_its_reply_is_erased",
    ),
    PlantedBug(
        "seal: a close confirms a large job at once",
        _CONFIRMATIONS,
        [("if is_suspect or _is_only_copy(", "if is_suspect and _is_only_copy(")],
        test=_SEALS + "a_close_does_not_confirm_a_job_that_is_too_large_to_store_before_its_seal",
    ),
    PlantedBug(
        "seal: an ended login has no notice",
        "server/node/node.py",
        [("client.mark_killed(LOGIN_ENDED)", "pass")],
        test=_SUPPORT + "a_close_that_the_server_means_is_announced",
    ),
    PlantedBug(
        "seal: a remote client stays local",
        "server/node/node.py",
        [("client.socket.is_local = False", "pass")],
        test=_SUPPORT + "a_remote_client_is_never_local_again",
    ),
    PlantedBug(
        "seal: protected mode accepts a remote client",
        "server/node/node.py",
        [("if self.protected_mode_refuses(False):", "if False:")],
        test=_SUPPORT + "protected_mode_refuses_a_remote_client_at_once",
    ),
    PlantedBug(
        "seal: any capability needs no login",
        "data/acl/without_quorum.py",
        [('b"CLIENT|CAPA" and all(', 'b"CLIENT|CAPA" and any(')],
        test=_SUPPORT + "only_these_capabilities_need_neither_a_login_nor_a_permission",
    ),
    PlantedBug(
        "seal: the probe needs no quorum",
        "server/daemon/commands/membership.py",
        [("reply if is_error(reply) else _deployment(session)", "_deployment(session)")],
        test=_SUPPORT + "the_probe_names_the_members_and_needs_a_quorum",
    ),
    PlantedBug(
        "seal: the probe stores the id",
        "server/daemon/life_cycle.py",
        [("self.node.backups.server_id()", "pass")],
        test=_SUPPORT + "a_standalone_server_keeps_its_id_and_the_probe_writes_nothing",
    ),
]
