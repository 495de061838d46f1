"""What a pod does on a port, which scripts, probes and forwarded connections must all agree on."""

import asyncio

import pytest

from kube32_sim.client import CONTAINER_BEHAVIORS, NODES, SERVICES
from kube32_sim.features.why.diagnosis import PodDiagnoser
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from tests.support.objects import service
from tests.support.pod_cluster import container, running_pod_cluster
from tests.support.scripts import Execution, execute, list_notices, script

FINE = [{"port": 8080, "body": "fine\n"}]
OTHER = [{"port": 9090}]
DECLARES_OTHER = container("server", ports=[{"containerPort": 9090}])
SLEEPER = script("sleep infinity", "server")
FOUR_REQUESTS = "for i in 1 2 3 4; do wget -q --spider web 2>/dev/null; echo -n $?; done"
GET = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
REPLY = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfine\n"


def post_start(text):
    return {"lifecycle": {"postStart": {"exec": {"command": ["sh", "-c", text]}}}}


async def add_service(pods, **spec):
    ports = [{"port": 80, "targetPort": 8080}]
    await pods.client.create(SERVICES, "default", service("web", {"app": "web"}, ports=ports, **spec))


async def add_server(pods, *containers, name="server", **spec):
    await pods.create(*containers or [container("server")], name=name, metadata={"labels": {"app": "web"}}, **spec)


async def describe(pods, name="b", container="server", **spec):
    await pods.set_behavior(name, match={"container": container}, **spec)


async def forward(pods, *chunks):
    """Send the chunks, one read at a time, to port 8080 of the pod `server`, and return what comes back."""
    reader = asyncio.StreamReader()
    received = bytearray()

    async def send(data):
        received.extend(data)

    task = asyncio.create_task(pods.cluster.executor.forward_port(await pods.get_pod("server"), 8080, reader, send))
    for chunk in chunks:
        reader.feed_data(chunk)
        await asyncio.sleep(0)
    reader.feed_eof()
    await task
    return bytes(received)


async def explain(pods, name="p"):
    (problem,) = PodDiagnoser(pods.cluster.registry, pods.cluster.runtime).diagnose([await pods.get_pod(name)])
    return problem.message


async def is_ready(pods, name="server"):
    return (await pods.get_condition("Ready", name))["status"] == "True"


async def start_site(pods, behavior, containers, spec):
    await describe(pods, **behavior)
    await add_service(pods, publishNotReadyAddresses=True)
    await add_server(pods, *containers, **spec)
    await pods.create(script("sleep infinity"))


@pytest.mark.parametrize(
    ("behavior", "containers", "spec", "reason"),
    [
        ({"imagePull": {"error": "not found"}, "http": FINE}, [], {}, "it has no running container"),
        ({}, [], {"initContainers": [script("sleep 600", "init")]}, "it has no running container"),
        ({}, [SLEEPER], {}, "it runs only commands that listen on no port"),
        ({}, [SLEEPER | post_start("touch /tmp/started")], {}, "it runs only commands"),
        ({}, [container("server", command=["sleep", "infinity"])], {}, "it runs only commands"),
        ({}, [container("server", image="busybox", args=["sleep", "infinity"])], {}, "it runs only commands"),
        ({}, [script('if [ "$MODE" ]; then exec serve; fi; sleep infinity', "server")], {}, "it runs only commands"),
        ({}, [container("server", image="registry.k8s.io/pause:3.10")], {}, "it runs only commands"),
        ({"http": OTHER}, [DECLARES_OTHER], {}, "it does not declare that port"),
        (
            {"http": OTHER},
            [container("server", ports=[{"containerPort": 8080, "protocol": "UDP"}])],
            {},
            "it does not declare that port",
        ),
    ],
)
async def test_pod_refuses(pods, behavior, containers, spec, reason):
    await start_site(pods, behavior, containers, spec)
    assert await execute(pods, "nc -z web 80") == Execution("", 1)
    assert "Connection refused" in (await execute(pods, "wget -q web")).output
    with pytest.raises(ConnectionRefusedError, match=reason):
        await forward(pods, GET)


@pytest.mark.parametrize(
    ("behavior", "containers", "spec"),
    [
        ({}, [DECLARES_OTHER], {}),
        ({}, [SLEEPER], {"hostNetwork": True}),
        ({}, [SLEEPER | post_start("nginx")], {}),
        ({}, [SLEEPER | post_start("(sleep 0; nginx) &")], {}),
        ({"exec": [{"command": "*nginx"}]}, [SLEEPER | post_start("nginx")], {}),
        ({}, [container("server", args=["sleep", "infinity"])], {}),
        ({}, [script('if [ "$MODE" ]; then exec serve; fi; sleep infinity', "server", image="app")], {}),
        ({"script": "sleep infinity"}, [SLEEPER], {}),
        ({"probes": {"liveness": True}}, [SLEEPER], {}),
        ({"http": OTHER}, [container("server")], {}),
        ({"http": OTHER}, [DECLARES_OTHER, container("proxy")], {}),
        ({"http": OTHER}, [container("server", ports=[{"containerPort": 8080}])], {}),
        ({"http": OTHER}, [DECLARES_OTHER | {"livenessProbe": {"grpc": {"port": 8080}}}], {}),
    ],
)
async def test_pod_accepts_with_an_unknown_reply(pods, behavior, containers, spec):
    await start_site(pods, behavior, containers, spec)
    assert await execute(pods, "nc -z web 80") == Execution("", 0)
    assert (await execute(pods, "wget -q web")).code == 127
    with pytest.raises(ConnectionRefusedError, match="on port 8080; to describe"):
        await forward(pods, GET)


async def test_described_port_of_a_sleeping_pod_answers_everyone(pods):
    await start_site(pods, {"http": FINE}, [SLEEPER | {"readinessProbe": {"httpGet": {"port": 8080}}}], {})
    assert await execute(pods, "wget -qO- web") == Execution("fine\n", 0)
    assert await forward(pods, GET) == REPLY
    assert await is_ready(pods)
    assert await list_notices(pods) == []


async def test_why_explains_a_test_that_fails_on_a_wrong_target_port(pods):
    await describe(pods, http=OTHER)
    await add_service(pods)
    await add_server(pods, DECLARES_OTHER)
    assert await pods.run_once(container(image="busybox", command=["wget", "web:80"])) == "Error:1"
    assert "needed Service default/web, which leads to port 8080 of a pod that refuses" in await explain(pods)


@pytest.mark.parametrize(
    ("probe", "expected"),
    [
        ({"httpGet": {"port": "http", "path": "/broken"}}, False),
        ({"httpGet": {"port": 8080, "path": "broken?full=1"}}, False),
        ({"httpGet": {"port": 8080, "path": "/moved"}}, True),
        ({"httpGet": {"port": 8080, "path": "/undescribed"}}, True),
        ({"httpGet": {"port": 8080, "path": "/broken", "scheme": "HTTPS"}}, True),
        ({"httpGet": {"port": 8080, "path": "/broken", "host": "example.com"}}, True),
        ({"httpGet": {"port": 9090, "path": "/broken"}}, True),
        ({"tcpSocket": {"port": 8080}}, True),
    ],
)
async def test_only_a_matching_entry_decides_a_probe(pods, probe, expected):
    entries = [{"port": 8080, "path": "/broken", "status": 400}, {"port": 8080, "path": "/moved", "status": 399}]
    await describe(pods, http=entries)
    await add_server(pods, container("server", ports=[{"name": "http", "containerPort": 8080}], readinessProbe=probe))
    assert await is_ready(pods) is expected


async def test_probe_follows_changes_to_its_entry(pods):
    await add_server(pods, container("server", readinessProbe={"httpGet": {"port": 8080}}))
    await describe(pods, http=[{"port": 8080, "status": 503}])
    await pods.advance(30)
    assert await explain(pods, "server") == (
        "container server is not ready: Readiness probe failed: HTTP probe failed with statuscode: 503 "
        "(from an http entry of ContainerBehavior b)"
    )
    await pods.client.delete(CONTAINER_BEHAVIORS, "", "b")
    await pods.advance(10)
    assert await is_ready(pods)


@pytest.mark.parametrize("change", [{"probes": {"readiness": True}}, {"usage": {"cpu": "1"}}])
async def test_earlier_behavior_ends_the_failure_of_a_probe(pods, change):
    await describe(pods, http=[{"port": 8080, "status": 503}])
    await add_server(pods, container("server", readinessProbe={"httpGet": {"port": 8080}}), wait=60)
    await describe(pods, "a", **change)
    await pods.advance(10)
    assert await is_ready(pods)


async def test_probes_of_a_behavior_win_over_its_entries(pods):
    await describe(pods, http=[{"port": 8080, "status": 503}], probes={"readiness": True})
    await add_server(pods, container("server", readinessProbe={"httpGet": {"port": 8080}}))
    assert await is_ready(pods)


async def test_probe_gets_the_reply_of_another_container_from_the_start(pods):
    await describe(pods, http=[{"port": 8080, "status": 503}])
    await add_server(pods, container(readinessProbe={"httpGet": {"port": 8080}}), container("server"), wait=5)
    assert pods.list_statuses("server")[-1] == "Running Running Running"
    assert not any("Ready" in status for status in pods.list_statuses("server"))


async def test_entry_does_not_make_a_container_ready_that_crashes_at_startup(pods):
    await describe(pods, http=FINE, runs=[{"exitCode": 1}])
    await add_server(pods, container("server", readinessProbe={"httpGet": {"port": 8080}}))
    assert not await is_ready(pods)


async def test_probe_that_an_entry_fails_can_recover_in_a_copy(pods):
    await describe(pods, http=[{"port": 8080, "status": 503}])
    await add_server(pods, container("server", readinessProbe={"httpGet": {"port": 8080}}), wait=60)
    async with pods.cluster.copy() as cluster:
        copy = type(pods)(cluster)
        await copy.advance(60)
        assert not await is_ready(copy)
        await copy.client.delete(CONTAINER_BEHAVIORS, "", "b")
        await copy.advance(10)
        assert await is_ready(copy)


async def test_described_endpoint_goes_before_one_that_accepts_and_one_that_refuses(pods):
    await describe(pods, container="described", http=FINE)
    await add_service(pods)
    await add_server(pods, SLEEPER, name="a")
    await add_server(pods, name="b")
    for name in ("p", "q", "r"):
        await pods.create(script("sleep infinity"), name=name)
    assert (await execute(pods, "nc -z web 80")).code == 0
    assert (await execute(pods, "wget -qO- web", name="q")).code == 127
    await add_server(pods, container("described"), name="c")
    assert await execute(pods, "wget -qO- web", name="r") == Execution("fine\n", 0)


async def add_server_and_sleeper(pods, **spec):
    await describe(pods, container="described", http=FINE)
    await add_service(pods, **spec)
    await add_server(pods, SLEEPER, name="a")
    await add_server(pods, container("described"), name="b")


@pytest.mark.parametrize(
    ("profile", "spec", "codes"),
    [
        ("kubernetes", {}, "0101"),
        ("kubernetes", {"sessionAffinity": "ClientIP"}, "0000"),
        ("kubernetes", {"trafficDistribution": "PreferSameZone"}, "0000"),
        ("kube32", {}, "0000"),
    ],
)
async def test_requests_on_a_linux_node_go_to_all_endpoints_in_turn(profile, spec, codes):
    async with running_pod_cluster(profile, nodes=3) as pods:
        await add_server_and_sleeper(pods, **spec)
        await pods.create(script("sleep infinity"))
        assert (await execute(pods, FOUR_REQUESTS)).output == codes


async def test_requests_do_not_go_to_their_sender(pods):
    await add_server_and_sleeper(pods)
    assert (await execute(pods, FOUR_REQUESTS, "server", name="a")).output == "0000"


async def test_loop_that_retries_reaches_the_server_on_any_turn(pods):
    await add_server_and_sleeper(pods)
    await add_server(pods, SLEEPER, name="c")
    await add_server(pods, SLEEPER, name="d")
    await pods.create(script("nc -z web 80; until nc -z web 80; do sleep 2; done"), restartPolicy="Never")
    await pods.expect_exit("Completed:0", after=6)


async def test_loop_that_prints_on_only_some_turns_keeps_printing(pods):
    await add_server_and_sleeper(pods)
    await pods.create(script("while true; do wget -qO- web 2>/dev/null; sleep 1; done"), wait=19)
    assert await pods.read_log() == "fine\n" * 10


@pytest.mark.parametrize(("declared", "count"), [([{"containerPort": 80}], 1), ([{"containerPort": 8080}], 0), ([], 0)])
async def test_connection_to_an_undeclared_port_succeeds_with_an_event(declared, count):
    async with running_pod_cluster(on_unsimulated="fail") as pods:
        await add_service(pods)
        await add_server(pods, container("server", ports=declared))
        assert await pods.run_once(script("nc -z web 80 && nc -z web 80")) == "Completed:0"
        notice = (
            "Container main: its command assumes that a pod of Service default/web listens on port 8080, which it "
            "does not declare; the simulator cannot check that"
        )
        assert await list_notices(pods) == [notice] * count


@pytest.mark.parametrize("program", [{}, {"command": ["sh", "-c", "exec serve"]}, {"args": ["sleep", "infinity"]}])
async def test_probes_of_an_undeclared_port_succeed_with_one_event(pods, program):
    probes = {"readinessProbe": {"httpGet": {"port": 8080}}, "livenessProbe": {"tcpSocket": {"port": 8080}}}
    await add_server(pods, DECLARES_OTHER | program | probes, wait=60)
    assert await is_ready(pods)
    assert [notice for notice in await list_notices(pods) if "probe" in notice] == [
        "Container server: its probe of port 8080 is not run: there is no pod network; by default it succeeds, "
        "although the pod does not declare that port"
    ]


@pytest.mark.parametrize(
    ("containers", "behavior"),
    [
        ([container("server", ports=[{"containerPort": 8080}])], {}),
        ([container("server")], {}),
        ([DECLARES_OTHER, container("proxy", ports=[{"containerPort": 8080}])], {}),
        ([DECLARES_OTHER], {"http": FINE}),
        ([DECLARES_OTHER], {"probes": {"readiness": True}}),
    ],
)
async def test_probe_of_a_declared_or_described_port_gets_no_event(pods, containers, behavior):
    await describe(pods, **behavior)
    await add_server(pods, containers[0] | {"readinessProbe": {"httpGet": {"port": 8080}}}, *containers[1:], wait=60)
    assert await is_ready(pods)
    assert await list_notices(pods) == []


async def test_daemon_from_a_hook_may_answer_probes_even_in_a_copy(pods):
    main = container("server", command=["tail", "-f", "/dev/null"], readinessProbe={"tcpSocket": {"port": 8080}})
    await add_server(pods, main | post_start("nginx"), wait=1)
    assert await is_ready(pods)
    async with pods.cluster.copy() as cluster:
        copy = type(pods)(cluster)
        await copy.advance(60)
        assert await is_ready(copy)


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_terminating_pod_serves_until_another_is_ready(profile):
    async with running_pod_cluster(profile, nodes=3, pod_stop_latency=20) as pods:
        await describe(pods, http=FINE)
        await describe(pods, "c", container="new", http=[{"port": 8080, "body": "new\n"}])
        await add_service(pods)
        await add_server(pods, SLEEPER)
        await pods.create(script("sleep infinity"))
        await pods.delete("server")
        assert await execute(pods, "wget -qO- web") == Execution("fine\n", 0)
        await add_server(pods, container("new"), name="z")
        assert await execute(pods, "wget -qO- web") == Execution("new\n", 0)


async def test_terminating_pod_has_no_name_under_a_headless_service(pods):
    await add_service(pods, clusterIP="None")
    await describe(pods, http=FINE)
    await add_server(pods, SLEEPER)
    await pods.create(script("sleep infinity"))
    await pods.delete("server")
    assert await execute(pods, "nc -z web 8080") == Execution("nc: bad address 'web'\n", 1)


async def test_local_traffic_policy_leaves_only_the_callers_node():
    async with running_pod_cluster(nodes=2) as pods:
        await add_service(pods, internalTrafficPolicy="Local")
        await add_server(pods, nodeName="linux-0")
        wait = script("until nc -z web 80; do sleep 2; done", "wait")
        await pods.create(initContainers=[wait], nodeName="linux-1", wait=10)
        assert "has internalTrafficPolicy Local, and no ready endpoint on the node linux-1" in await explain(pods)
        await add_server(pods, name="near", nodeName="linux-1", wait=2)
        assert await pods.get_state() == "Running"


async def test_waiting_loop_sees_a_script_start_its_server(pods):
    await add_service(pods)
    await add_server(pods, script("sleep 599; exec httpd -f", "server"))
    await pods.create(script("until nc -z web 80; do sleep 2; done"), restartPolicy="Never")
    await pods.expect_exit("Completed:0", after=600)


async def test_waiting_loop_gets_another_reply_after_its_servers_node_is_relabeled(pods):
    await pods.set_behavior("a", match={"container": "server", "nodeSelector": "batch=new"}, http=FINE)
    await describe(pods, http=[{"port": 8080, "status": 503}])
    await add_service(pods)
    await add_server(pods)
    await pods.create(script("until wget -qO- web 2>/dev/null; do sleep 2; done"), restartPolicy="Never", wait=101)
    await pods.client.patch(NODES, "", "linux-0", {"metadata": {"labels": {"batch": "new"}}})
    await pods.expect_exit("Completed:0", after=1)


@pytest.mark.parametrize(
    "match",
    [
        {"node": "linux-1"},
        {"nodeSelector": "kubernetes.io/hostname=linux-1"},
        {"labelSelector": "a=1"},
        {"image": "1:*"},
    ],
)
async def test_behavior_syncs_only_the_pods_that_it_matches(match, monkeypatch):
    async with running_pod_cluster(nodes=3) as pods:
        for name in "012":
            await pods.create(container(name), name=name, metadata={"labels": {"a": name}}, nodeName=f"linux-{name}")
        woken = []
        monkeypatch.setattr(PodRuntime, "wake", lambda runtime: woken.append(runtime.key[1]))
        await pods.set_behavior(match=match, probes={"readiness": False})
        assert woken == ["1"]


@pytest.mark.parametrize(
    ("chunks", "expected"),
    [
        ([GET + GET], REPLY * 2),
        ([GET[:9], GET[9:]], REPLY),
        ([b"GET / HTTP/1.0\r\n\r\n", GET], REPLY),
        ([b"GET / HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", GET], REPLY * 2),
        ([b"GET / HTTP/1.1\r\nHost: web\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"], REPLY),
        (
            [b"PUT / HTTP/1.1\r\nHost: web\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n", b"ab"],
            b"HTTP/1.1 100 Continue\r\n\r\n" + REPLY,
        ),
        (
            [
                b"PUT / HTTP/1.1\r\nHost: web\r\nTransfer-Encoding: chunked\r\n\r\n",
                b"1\r\na\r\n" * 50_000,
                b"0\r\n\r\n",
            ],
            REPLY,
        ),
        (
            [b"PUT / HTTP/1.1\r\nHost: web\r\nTransfer-Encoding: chunked\r\n\r\n", b"size\r\n"],
            b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n",
        ),
        ([b"GET / HTTP/1.1\r\n\r\n"], REPLY),
    ],
    ids=["pipelined", "split", "1.0", "h2c", "websocket", "continue", "chunks", "bad-chunk", "no-host"],
)
async def test_forwarded_connection_speaks_http(pods, chunks, expected):
    await describe(pods, http=FINE)
    await add_server(pods)
    assert await forward(pods, *chunks) == expected
