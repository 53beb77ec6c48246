"""The cluster pages stay true while members, processes and limits change."""

import contextlib
import re
import socket

import pytest
import redis
from playwright.sync_api import expect

from respkv.tools.admin.dev_state import control_path, send_request
from tests.harness.certificates import Authority
from tests.harness.dev_cluster import DevCluster, respkv
from tests.harness.local_cluster import LocalNode
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until
from tests.replication.cluster.tls import TlsCluster
from tests.tools.http.dashboard.browser import (
    box,
    button,
    confirm,
    dashboard,
    figure,
    log_in,
    open_key,
    open_page,
    region,
)
from tests.tools.http.dashboard.tour import PASSWORD, VIEWER_RULES, add_sample_data

pytestmark = pytest.mark.ecosystem


@contextlib.contextmanager
def dev_page(browser, *options):
    with DevCluster("--ephemeral", *options, with_http=True) as cluster:
        address = cluster.process.stdout.readline().rstrip().removeprefix("dashboard: ")
        with dashboard(browser, address) as page:
            expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
            yield cluster, page


@contextlib.contextmanager
def added_node(page, cluster, folder, *options):
    joining = LocalNode(folder / "node", "--cluster-join", f"127.0.0.1:{cluster.port}", *options)
    joining.launch()
    try:
        open_page(page, "Nodes")
        button(page, f"Add 127.0.0.1:{joining.port}").click()
        expect(page.locator(".node")).to_have_count(4)
        yield joining
    finally:
        if joining.is_running:
            joining.stop()


def states(cluster):
    return [node["state"] for node in send_request(control_path(cluster.port), "status")["nodes"]]


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def wait_settled(page):
    def is_settled():
        found = page.request.get(page.url.partition("#")[0] + "cluster/nodes").json()
        return found["is_settled"] and all(each["up"] for each in found["members"])

    wait_until(is_settled)
    expect(page.get_by_role("heading", name="Moving replicas")).to_have_count(0)


def test_members_change_and_the_verdict_and_the_buttons_stay_true(browser, tmp_path):
    with (
        dev_page(browser) as (cluster, page),
        redis.RedisCluster("127.0.0.1", cluster.port) as client,
    ):
        first, _, third = cluster.ports
        dialog = page.get_by_role("dialog")
        open_page(page, "Nodes")
        button(page, f"Drain :{first}").click()
        expect(page.get_by_role("alert")).to_contain_text("Not possible")
        expect(dialog).to_have_count(0)
        for number in range(100):
            client.set(number, bytes(100_000))
        client.config_set("cluster-move-bytes-per-second", 100_000, target_nodes="all")
        with added_node(page, cluster, tmp_path) as joining:
            open_page(page, "Overview")
            expect(page.get_by_role("list", name="moves")).to_contain_text("moving the replicas")
            expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
            expect(figure(page, "Failures tolerated")).to_have_text("1 node")
            expect(region(page, "Fault injection")).to_contain_text(
                "Not started by the dev-cluster"
            )
            expect(button(page, f"Kill :{joining.port}")).to_have_count(0)
            client.config_set("cluster-move-bytes-per-second", 0, target_nodes="all")
            open_page(page, "Nodes")
            wait_settled(page)
            button(page, f"Drain :{first}").click()
            confirm(page, "Drain")
            expect(page.get_by_text("drained", exact=True)).to_be_visible()
            button(page, f"Remove :{first}").click()
            expect(dialog).to_contain_text("It holds no replicas")
            confirm(page, "Remove")
            expect(page.locator(".node")).to_have_count(3)
            wait_until(lambda: states(cluster)[0] == "stopped")
            button(page, f"Kill :{third}").click()
            wait_until(lambda: states(cluster) == ["stopped", "running", "killed"])
            button(page, f"Start :{third}").click()
            expect(button(page, f"Pause :{third}")).to_be_enabled()
            assert states(cluster) == ["stopped", "running", "running"]


def test_a_found_key_follows_a_split(browser):
    with dev_page(browser) as (cluster, page):
        rows, found = page.locator(".partitions tbody tr"), page.locator(".ring .under")
        with redis.Redis(port=cluster.port) as client:
            slot = client.execute_command("CLUSTER", "KEYSLOT", "bar")

        def partition():
            for row in rows.all_inner_texts():
                number, slots, *_ = row.split("\t")
                ranges = re.findall(r"(\d+)–(\d+)", slots)
                if any(int(first) <= slot <= int(last) for first, last in ranges):
                    return number
            return None

        box(page, "Key").fill("bar")
        button(page, "Find").click()
        before, doubled = partition(), 2 * rows.count()
        expect(found).to_have_text([f"partition {before}", f"slot {slot}"])
        done = respkv("cluster", "partitions", str(doubled), "--port", str(cluster.port))
        assert done.returncode == 0, done.stderr
        expect(rows).to_have_count(doubled)
        wait_until(lambda: partition() not in (before, None))
        expect(found).to_have_text([f"partition {partition()}", f"slot {slot}"])


def test_the_leader_of_four_replicated_nodes_is_marked_and_removed_in_true_words(browser, tmp_path):
    with (
        dev_page(browser, "--replicated") as (cluster, page),
        added_node(page, cluster, tmp_path, "--cluster-enabled", "no"),
    ):
        wait_settled(page)
        open_page(page, "Overview")
        leader = page.locator(".dev-node", has_text="leader").locator(".chip").inner_text()
        with redis.Redis(port=int(leader[1:])) as client:
            assert client.role()[0] == b"master"
        open_page(page, "Nodes")
        button(page, f"Remove {leader}").click()
        expect(page.get_by_role("dialog")).to_contain_text("one of them becomes the leader")
        confirm(page, "Remove")
        expect(page.locator(".node")).to_have_count(3)
        open_page(page, "Overview")
        events = page.get_by_role("list", name="Events")
        expect(events).to_contain_text(re.compile(rf"took over partition 0 from [\d.]*{leader}"))
        expect(page.locator("main")).not_to_contain_text(re.compile("[0-9a-f]{40}"))


def test_faults_are_injected_by_keyboard_and_beside_the_command_line(browser):
    with dev_page(browser, "--replicated") as (cluster, page):
        name = f":{cluster.ports[2]}"
        for where in "Overview", "Nodes":
            open_page(page, where)
            expect(button(page, f"Pause {name}")).to_be_enabled()
            button(page, f"Pause {name}").press("Enter")
            expect(page.locator("#state")).to_have_text("degraded")
            expect(button(page, f"Start {name}")).to_be_focused()
            cluster.control("kill", "3")
            page.keyboard.press("Enter")
            page.keyboard.press("Enter")
            expect(button(page, f"Starting … {name}")).to_be_disabled()
            expect(button(page, f"Pause {name}")).to_be_focused()
            expect(page.locator("#state")).to_have_text("healthy")
            expect(page.get_by_role("alert")).to_have_count(0)


def test_the_test_writer_loses_nothing_to_eviction_and_leaves_nothing_after_an_outage(browser):
    with dev_page(browser, "--replicated") as (cluster, page):
        client = redis.Redis(port=cluster.port)
        acknowledged = page.locator(".score p").first

        def writes_more():
            before = int(acknowledged.inner_text().replace(",", ""))
            wait_until(lambda: int(acknowledged.inner_text().replace(",", "")) > before + 300)

        writes_more()
        client.config_set("maxmemory-policy", "allkeys-lru", "maxmemory", 1)
        wait_until(lambda: client.info("stats")["evicted_keys"] >= 32)
        client.config_set("maxmemory", 0)
        writes_more()
        expect(page.locator(".lost")).to_have_text("Lost0")
        for number in "2", "3":
            cluster.control("kill", number)
        open_page(page, "Data")

        def has_given_up():  # the writer has stopped, and does not repeat its DELs in the outage
            sent = [each for each in client.client_list() if each["cmd"] in ("get", "incr", "del")]
            return all(int(each["idle"]) > 2 for each in sent)

        wait_until(has_given_up)
        cluster.control("start", "2")

        def is_empty():
            with contextlib.suppress(redis.RedisError):
                return client.dbsize() == 0

        wait_until(is_empty)


def test_a_viewer_logs_in_over_https_in_cluster_mode_sees_all_and_can_change_nothing(
    browser, tmp_path
):
    cluster, port = TlsCluster(tmp_path / "cluster", Authority(tmp_path)), listening_port()
    for node in cluster.nodes:
        node.options += "--cluster-secret", "of this test's nodes"
    cluster.nodes[0].options += "--http-port", str(port), "--http-tls", "yes"
    with cluster, cluster.connect(cluster.nodes[0]) as client:
        add_sample_data(client)
        for rule in f"viewer on >{PASSWORD} {VIEWER_RULES}", f"admin on >{PASSWORD} ~* +@all":
            assert cluster.nodes[0].call("ACL", "SETUSER", *rule.split()) == b"OK"
        admin = redis.Redis(port=cluster.nodes[0].port, username="admin", password=PASSWORD)
        admin.config_set("requirepass", "of the default user")
        wait_until(lambda: is_listening(port))
        with admin, dashboard(browser, f"https://localhost:{port}") as page:
            log_in(page, PASSWORD, "viewer")
            expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
            assert [each["secure"] for each in page.context.cookies()] == [True]
            for key, slot in ("..", client.keyslot("..")), (".", client.keyslot(".")):
                box(page, "Key").fill(key)
                button(page, "Find").click()
                expect(page.get_by_text(f"{key} is in slot {slot},")).to_be_visible()
            page.set_viewport_size({"width": 390, "height": 800})
            headings, cells = (
                page.locator(".partitions tr").nth(0),
                page.locator(".partitions tr").nth(1),
            )
            expect(headings.locator("> :visible")).to_have_text(
                ["No.", "Leader", re.compile("Followers")]
            )
            expect(cells.locator("> :visible")).to_have_count(3)
            page.set_viewport_size({"width": 1280, "height": 800})
            open_page(page, "Nodes")
            expect(page.get_by_text("needs the ACL rule +cluster|meet")).to_be_visible()
            expect(page.locator(".node button:enabled")).to_have_count(0)
            open_page(page, "Data")
            expect(button(page, "New")).to_be_disabled()
            for key in "motd", "user:1:profile", "user:1:cart", "scores", "orders":
                pane = open_key(page, key)
                expect(pane.locator("button:enabled:visible")).to_have_count(1)  # Reload
                expect(pane.locator("textarea:not([readonly])")).to_have_count(0)
            open_page(page, "Diagnose")
            expect(region(page, "Largest keys")).to_contain_text("orders")
            expect(
                region(page, "Clients").get_by_role("button", name="Close").first
            ).to_be_disabled()
            expect(page.locator("main")).not_to_contain_text("No permission")
            assert admin.acl_log() == []
            button(page, "Log out").click()
            log_in(page, PASSWORD, "admin")
            expect(page).to_have_title("Diagnose · respkv")
            box(open_key(page, "motd"), "Value").fill("C:\\temp")
            button(page, "Save").click()
            expect(button(page, "Discard")).to_have_count(0)
            page.reload()
            expect(box(page, "Value")).to_have_value("C:\\temp")
