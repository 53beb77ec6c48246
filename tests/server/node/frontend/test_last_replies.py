"""Replies are deferred to the end of a turn; they arrive even if nothing else follows."""

import os
import signal
import socket
import ssl
from contextlib import ExitStack, suppress

import pytest

from tests.harness.certificates import Authority
from tests.harness.client import InlineClient
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system


def test_a_request_that_arrives_together_with_eof_is_answered(tmp_path):
    authority, port = Authority(tmp_path), listening_port()
    own = authority.issue("server")
    context = ssl.create_default_context(cafile=authority.cert)
    context.check_hostname = False
    tls = ("--tls-port", str(port), "--tls-auth-clients", "no")
    files = ("--tls-cert-file", own.cert, "--tls-key-file", own.key)
    with ServerProcess(tmp_path / "data", *tls, *files) as server, ExitStack() as stack:
        clients = []
        for _ in range(3):
            plain = socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_SECONDS)
            clients.append(stack.enter_context(context.wrap_socket(plain)))
            clients[-1].sendall(b"PING\r\n")
            assert clients[-1].recv(100) == b"+PONG\r\n"
        server.process.send_signal(signal.SIGSTOP)
        os.waitpid(server.process.pid, os.WUNTRACED)
        stack.callback(server.process.send_signal, signal.SIGCONT)
        for client in clients:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.sendall(b"GET key\r\n")
            client.setblocking(False)
            with suppress(ssl.SSLWantReadError):
                client.unwrap()  # sends close_notify
            client.settimeout(WAIT_TIMEOUT_SECONDS)
        server.process.send_signal(signal.SIGCONT)
        assert [client.recv(100) for client in clients] == [b"$-1\r\n"] * 3


def test_a_reply_does_not_wait_for_a_later_write_that_cannot_commit(tmp_path):
    with LocalReplicated(tmp_path) as cluster:
        roles = [client.role()[0] for client in cluster.clients]
        leader = cluster.nodes[roles.index(b"master")]
        followers = [node for node in cluster.nodes if node is not leader]
        with InlineClient(leader) as talk:
            for node in followers:
                node.pause()
            try:
                talk.send_all("ECHO first", "SET key value")
                assert talk.reply() == b"first"
            finally:
                for node in followers:
                    node.resume()
            assert talk.reply() == b"OK"
