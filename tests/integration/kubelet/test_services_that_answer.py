"""`wget`, `curl`, `nc -z` and `nslookup` in containers, whose requests follow the Services' endpoints."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, NODES, SECRETS, SERVICES, Resource
from kube32_sim.features.why.diagnosis import PodDiagnoser
from tests.support.objects import manifest, service
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import EMPTY_DIR, SHARED, Execution, execute, list_notices, script

HTTP = [
    {"port": 8080, "path": "/", "body": "fine\n"},
    {"port": 8080, "path": "/broken*", "status": 503, "body": "no\n"},
]
CURL = "curlimages/curl"
WAIT = "until nc -z web 80; do sleep 2; done"
PRINTING_LOOP = "until nc -z web 80; do echo a; sleep 2; done"
FAILS_AFTER_20S = {"livenessProbe": {"exec": {"command": ["false"]}, "initialDelaySeconds": 20, "failureThreshold": 1}}
DAY = 86400


async def add_service(pods: PodCluster, name: str = "web", **spec) -> str:
    created = await pods.client.create(SERVICES, "default", service(name, {"app": name}, **spec))
    return created["spec"].get("clusterIP", "")


async def add_server(pods: PodCluster, name: str = "server", *, is_ready: bool = True, **spec) -> None:
    main = container("server", ports=[{"name": "http", "containerPort": 8080}, {"containerPort": 81}])
    gates = [] if is_ready else [{"conditionType": "example.com/ready"}]
    await pods.create(main, name=name, metadata={"labels": {"app": "web"}}, readinessGates=gates, **spec)


async def add_website(pods: PodCluster, **spec) -> str:
    await pods.set_behavior(match={"container": "server"}, http=HTTP)
    await add_server(pods)
    return await add_service(pods, **spec)


async def run(pods: PodCluster, text: str, image: str = "busybox", **spec) -> Execution:
    await pods.create(script("sleep infinity", image=image), **spec)
    return await execute(pods, text)


async def describe_problem(pods: PodCluster) -> str:
    (problem,) = PodDiagnoser(pods.cluster.registry, pods.cluster.runtime).diagnose([await pods.get_pod()])
    return problem.message


def count_steps(pods: PodCluster, name: str = "main") -> int:
    (attempt,) = (pod.running[name] for pod in pods.cluster.runtime.pods.values() if name in pod.running)
    return sum(session.steps for session in attempt.record.shell.container.sessions)


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_request_follows_the_endpoints_to_a_named_target_port(profile):
    async with running_pod_cluster(profile, nodes=2) as pods:
        await add_website(pods, ports=[{"port": 80, "targetPort": "http"}])
        assert await run(pods, "wget -qO- web") == Execution("fine\n", 0)
        await pods.delete("server", gracePeriodSeconds=0)
        assert (await execute(pods, "wget -qO- web")).code == 1


async def test_service_has_all_of_its_names_and_its_address(pods):
    address = await add_website(pods)
    names = (
        f"web WEB web.default web.default.svc web.default.svc.cluster.local web.default.svc.cluster.local. {address}"
    )
    assert await run(pods, f"for host in {names}; do wget -qO- http://$host:80/; done") == Execution("fine\n" * 7, 0)


async def test_bare_name_is_resolved_in_the_pods_own_namespace(pods):
    await pods.client.create(NAMESPACES, "", {"metadata": {"name": "other"}})
    await pods.client.create(SERVICES, "other", service("db", {"app": "db"}))
    assert await run(pods, "nc -z db.other 80") == Execution("", 1)
    assert await execute(pods, "nc -z db 80") == Execution("nc: bad address 'db'\n", 1)


@pytest.mark.parametrize("host", ["database", "database.default"])
async def test_init_container_waits_for_a_short_name_until_its_service_exists(pods, host):
    await pods.create(initContainers=[script(f"until nc -z {host} 80; do sleep 2; done", "wait")], wait=DAY)
    assert await describe_problem(pods) == (
        "init container wait waits for database.default.svc.cluster.local, which is the name of no Service"
    )
    await add_server(pods)
    await pods.client.create(SERVICES, "default", service("database", {"app": "web"}))
    await pods.advance(2)
    assert await pods.get_state() == "Running"


@pytest.mark.parametrize(
    ("scope", "namespace", "state"),
    [
        ("Namespaced", "default", "Completed:0"),
        ("Cluster", "", "Completed:0"),
        ("Namespaced", "kube-public", "Running"),
    ],
)
async def test_wait_for_a_short_name_is_given_up_once_an_operator_may_create_its_service(pods, scope, namespace, state):
    names = {"plural": "clusters", "kind": "Cluster"}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    spec = {"group": "example.com", "scope": scope, "names": names, "versions": [version]}
    definitions = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    await pods.client.create(definitions, "", {"metadata": {"name": "clusters.example.com"}, "spec": spec})
    await pods.create(initContainers=[script("until nc -z db-rw 80 2>/dev/null; do sleep 2; done", "wait")], wait=60)
    assert await pods.get_state("wait") == "Running"
    database = {"apiVersion": "example.com/v1", "kind": "Cluster", "metadata": {"name": "db"}}
    await pods.client.create(Resource("example.com", "v1", "clusters"), namespace, database)
    await pods.advance(2)
    assert await pods.get_state("wait") == state


@pytest.mark.parametrize(("namespace", "code"), [("dev", 127), ("staging", 1)])
async def test_name_under_a_top_level_domain_may_be_on_the_internet(pods, namespace, code):
    await pods.client.create(NAMESPACES, "", {"metadata": {"name": namespace}})
    assert (await run(pods, f"wget https://vendor.{namespace}")).code == code
    assert (await execute(pods, f"wget https://vendor.{namespace}.svc")).code == 1


async def test_wait_for_a_short_name_is_given_up_once_a_node_has_it(pods):
    await pods.create(initContainers=[script("until nc -z edge 80 2>/dev/null; do sleep 2; done", "wait")], wait=60)
    await pods.client.create(NODES, "", {"metadata": {"name": "edge"}})
    await pods.advance(2)
    assert await pods.get_state() == "Running"


@pytest.mark.parametrize(
    "spec",
    [
        {"dnsConfig": {"searches": ["corp.example.com"]}},
        {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"},
        {"hostAliases": [{"ip": "192.0.2.1", "hostnames": ["db"]}]},
    ],
)
async def test_short_name_that_may_resolve_elsewhere_is_not_simulated(pods, spec):
    assert (await run(pods, "nc -z db 80", **spec)).code == 127


@pytest.mark.parametrize(
    ("image", "code"),
    [
        ("busybox", 1),
        ("busybox:1.31", 1),
        ("busybox:1.30.1", 0),
        ("busybox:1.29", 0),
        ("busybox:1.36.1-musl", 1),
        ("alpine:3.20", 1),
        ("busybox:1.28.4", 0),
        (f"busybox@sha256:{'0' * 64}", 0),
        ("alpine:3.10", 0),
        ("example.com/tools", 0),
    ],
)
async def test_nslookup_of_a_short_name_fails_since_busybox_1_31(pods, image, code):
    await add_service(pods)
    assert await run(pods, "nslookup web >/dev/null", image) == Execution("", code)


@pytest.mark.parametrize(("tag", "code"), [("1.28", 1), ("1.29", 0), ("1.30", 0), ("1.31", 1)])
async def test_nslookup_of_a_missing_service_succeeds_in_two_versions(pods, tag, code):
    assert (await run(pods, "nslookup db", f"busybox:{tag}")).code == code


@pytest.mark.parametrize(("tag", "code"), [("1.28", 127), ("1.29", 1), ("1.30", 0), ("1.31", 0)])
async def test_script_finds_a_short_name_in_the_output_of_nslookup_since_busybox_1_30(pods, tag, code):
    await add_service(pods)
    assert (await run(pods, "nslookup web | grep ^Name", f"busybox:{tag}")).code == code


async def test_old_nslookup_prints_its_own_format(pods):
    address = await add_service(pods)
    result = await run(pods, "nslookup web", "busybox:1.28")
    assert result.output.endswith(f"\n\nName:      web\nAddress 1: {address} web.default.svc.cluster.local\n")


async def test_why_advises_the_full_name_for_nslookup(pods):
    await add_service(pods)
    await pods.create(initContainers=[script("until nslookup web; do sleep 2; done", "wait")], wait=10)
    assert (await describe_problem(pods)).endswith("the full one: use web.default.svc.cluster.local")


@pytest.mark.parametrize(
    ("command", "code", "output"),
    [
        ("nc -zv -w 2 web 80 2>&1 | cut -d' ' -f3", 0, "open\n"),
        ("nc -z web 81", 1, ""),
        ("nc -z empty 80 -w1", 1, ""),
        ("nc -z kubernetes.default 443", 0, ""),
        ("nc -z missing.default.svc 80", 1, "nc: bad address 'missing.default.svc'\n"),
        ("nslookup empty | grep Name", 0, "Name:\tempty.default.svc.cluster.local\n"),
        ("nslookup missing.default.svc.cluster.local >/dev/null", 1, ""),
        ("nslookup web.default.svc.cluster.local. >/dev/null", 0, ""),
        ("nslookup web.default | grep -e Name -e find", 0, "** server can't find web.default: NXDOMAIN\n"),
        ("nslookup web | grep -c NXDOMAIN", 0, "2\n"),
        ("nc -z -w 2s web 80", 1, "nc: invalid number '2s'\n"),
        ("wget -T 1.5 web", 1, "wget: invalid number '1.5'\n"),
        ("wget http://web:/", 1, "wget: bad port ''\n"),
        ("wget http://web:99999/", 1, "wget: bad port '99999'\n"),
        ("wget db:81", 1, "wget: bad address 'db:81'\n"),
        ("wget -q web:0 2>/dev/null", 1, ""),
        ("wget --spider web 2>&1 | sed 's/(.*)/(IP)/'", 0, "Connecting to web (IP)\nremote file exists\n"),
        (
            "wget web 2>&1 | tail -n 3",
            0,
            "saving to 'index.html'\n"
            "index.html           100% |********************************|     5  0:00:00 ETA\n"
            "'index.html' saved\n",
        ),
        ("wget -q web && cat index.html", 0, "fine\n"),
        ("wget -q web; wget -q web", 1, "wget: can't open 'index.html': File exists\n"),
        ("wget -q --spider --timeout 10 --tries=1 'web/?a=b' && test ! -e index.html", 0, ""),
        ("wget -qO- web/broken", 1, "wget: server returned error: HTTP/1.1 503 Service Unavailable\n"),
        ("wget -qO- web/other", 1, "wget: server returned error: HTTP/1.1 404 Not Found\n"),
        ("wget -qS --spider web 2>&1 | head -n 1", 0, "  HTTP/1.1 200 OK\n"),
        ("wget -qO /no/file web", 1, "wget: can't open '/no/file': No such file or directory\n"),
        ("wget https://empty:80 2>/dev/null", 1, ""),
    ],
)
async def test_busybox_clients(pods, command, code, output):
    await add_website(pods)
    await add_service(pods, "empty")
    assert await run(pods, command) == Execution(output, code)


@pytest.mark.parametrize(
    ("command", "code", "output"),
    [
        ("curl -s -XPUT -H 'A: b' --data x web", 0, "fine\n"),
        ("curl -s web/broken", 0, "no\n"),
        ("curl -sI web/broken | grep 200", 1, ""),
        ("curl -fsS web/broken", 22, "curl: (22) The requested URL returned error: 503\n"),
        ("curl -sI web", 0, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"),
        ("curl -sD - web", 0, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfine\n"),
        ("curl --silent --output /dev/null --write-out '%{http_code}\\n' web/other", 0, "404\n"),
        ("curl -sw '%{http_code}' web:81", 7, "000"),
        ("curl -s --retry 5 web:81", 7, ""),
        ("curl -s --max-time 5s web", 2, "curl: option --max-time: expected a proper numerical parameter\n"),
        ("curl --retry 1.5 web 2>/dev/null", 2, ""),
        ("curl -s -m 1.5 --connect-timeout .5 http://web:/", 0, "fine\n"),
        ("curl -s -m +5 --connect-timeout ' 1E+1' web", 0, "fine\n"),
        ("curl -s -m 0x10 --connect-timeout 5e-1 web", 0, "fine\n"),
        ("curl -s --retry +1 --retry-delay ' 1' --retry-max-time +5 web", 0, "fine\n"),
        ("curl -s -m ++5 web 2>/dev/null", 2, ""),
        ("curl -s -m '5 ' web 2>/dev/null", 2, ""),
        ("curl 'http://web/a b'", 3, "curl: (3) URL using bad/illegal format or missing URL\n"),
        ("curl -s http://:80/", 3, ""),
        ("curl -s web:http", 3, ""),
        ("curl -sv web:81 2>&1 | grep -c 'Connection refused'", 0, "1\n"),
        ("curl missing.default.svc", 6, "curl: (6) Could not resolve host: missing.default.svc\n"),
    ],
)
async def test_curl(pods, command, code, output):
    await add_website(pods)
    assert await run(pods, command, CURL) == Execution(output, code)


async def test_script_that_finds_the_status_in_a_head_succeeds_with_an_event(pods):
    await add_website(pods)
    assert await run(pods, "curl -sI web | grep -c '200 OK'", CURL) == Execution("1\n", 0)
    (notice,) = await list_notices(pods)
    assert "assumes that a reply has no header but Content-Length" in notice


async def test_loop_waits_for_the_status_in_a_head(pods):
    await add_website(pods)
    loop = script("until curl -sI web/broken | grep -q '200 OK'; do sleep 2; done", image=CURL)
    await pods.create(loop, restartPolicy="Never", wait=101)
    await pods.set_behavior(match={"container": "server"}, http=[{"port": 8080}])
    await pods.expect_exit("Completed:0", after=1)


async def test_loop_over_headers_names_them_as_what_is_not_simulated(pods):
    await add_website(pods)
    result = await run(pods, "while curl -sI web | grep -q 200; do sleep 2; done", CURL)
    assert result.code == 127
    assert "not simulated: a loop depends on the headers of a reply" in result.output


async def test_curl_retries_with_a_growing_delay(pods):
    await add_service(pods)
    await pods.create(script("curl --retry 3 --retry-connrefused web", image=CURL), restartPolicy="Never")
    await pods.expect_exit("Error:7", after=1 + 2 + 4)


@pytest.mark.parametrize(
    ("command", "image"),
    [
        ("wget example.com", "busybox"),
        ("nc -z missing.nowhere 80", "busybox"),
        ("nc -z kube-dns.kube-system 53", "busybox"),
        ("nc -z linux-0 10250", "busybox"),
        ("nc -z ip6-localhost 80", "busybox"),
        ("nc -z 0 80", "busybox"),
        ("echo 192.0.2.1 db >>/etc/hosts; nc -z db 80", "busybox"),
        ("wget 'web/a b'", "busybox"),
        ("nc -z -w 2s web 80", "example.com/tools"),
        ("wget http://web:/", "example.com/tools"),
        ("until wget --spider web 2>&1 | grep -q 'Remote file exists'; do sleep 2; done", "example.com/tools"),
        ("until curl -sv web 2>&1 | grep -q Connected; do sleep 2; done", CURL),
        ("until curl -sv web 2>/tmp/log; grep -q Connected /tmp/log; do sleep 2; done", CURL),
        ('until curl -m "$SECONDS_TO_WAIT" web; do sleep 2; done', CURL),
        ("curl -si web | grep -i content-type", CURL),
        ("curl -sD /tmp/head web; grep -i content-type /tmp/head", CURL),
        ("wget -S --spider web 2>&1 | grep -i content-type", "busybox"),
        ("until curl -sI web | grep -qi content-type; do sleep 2; done", CURL),
        ("curl 'web/{a,b}'", CURL),
        ("nc -z localhost 80", "busybox"),
        ("nc -z 192.0.2.1 80", "busybox"),
        ("nslookup kube-dns.kube-system.svc", "busybox"),
        ("nslookup external.default.svc", "busybox"),
        ("wget https://web:80", "busybox"),
        ("wget web:81", "busybox"),
        ("http_proxy=http://proxy wget web", "busybox"),
        ("nc web 80", "busybox"),
        ("curl web", "busybox"),
        ("wget web", "debian"),
        ("curl -w '%{time_total}' web", CURL),
        ("command -v curl", CURL),
        ("until nslookup web.$(cat /no/namespace).svc.cluster.local; do sleep 2; done", "busybox"),
        ("until nc -z web ${PORT:-82}; do sleep 2; done", "example.com/tools"),
        ("until nc -z ${HOST:-db}.default.svc 80; do sleep 2; done", "example.com/tools"),
        ("until nc -zv web 80 2>&1 | grep -q succeeded; do sleep 2; done", "example.com/tools"),
    ],
)
async def test_request_whose_result_is_unknown_is_not_simulated(pods, command, image):
    await add_website(pods, ports=[{"name": "a", "port": 80, "targetPort": 8080}, {"name": "b", "port": 81}])
    await add_service(pods, "external", type="ExternalName", externalName="example.com")
    result = await run(pods, command, image)
    assert result.code == 127
    assert "the command is not simulated" in result.output


@pytest.mark.parametrize(
    "spec",
    [{"dnsPolicy": "Default"}, {"hostAliases": [{"ip": "192.0.2.1", "hostnames": ["web"]}]}, {"hostname": "web"}],
)
async def test_name_that_cluster_dns_does_not_answer_is_not_simulated(pods, spec):
    await add_service(pods)
    assert (await run(pods, "nc -z web 80", **spec)).code == 127


@pytest.mark.parametrize("mode", ["assume", "fail"])
@pytest.mark.parametrize("image", ["busybox", "example.com/tools"])
async def test_service_without_endpoints_fails_a_helm_test_in_every_mode(mode, image):
    async with running_pod_cluster(on_unsimulated=mode) as pods:
        await add_service(pods)
        main = container(image=image, command=["wget"], args=["web:80"])
        assert await pods.run_once(main, metadata={"annotations": {"helm.sh/hook": "test"}}) == "Error:1"


async def test_listening_nc_is_a_server_like_any_other(pods):
    await pods.create(container(image="busybox", command=["nc", "-lk", "-p", "80"]), wait=10)
    assert await pods.get_state() == "Running"
    assert await list_notices(pods) == []


async def test_headless_service_leads_to_its_ready_pods_on_any_port(pods):
    await pods.set_behavior(match={"container": "server"}, http=HTTP)
    await add_service(pods, clusterIP="None", ports=[{"port": 80}])
    await add_server(pods, "b", is_ready=False, hostname="b", subdomain="web")
    assert (await run(pods, "nslookup web")).code == 1
    await add_server(pods, "a", hostname="a", subdomain="web")
    assert await execute(pods, "wget -qO- web:8080; wget -qO- a.web:8080") == Execution("fine\nfine\n", 0)
    assert (await pods.get_status("a"))["podIP"] in (
        await execute(pods, "nslookup a.web.default.svc.cluster.local")
    ).output
    assert await execute(pods, "nc -z b.web 8080") == Execution("nc: bad address 'b.web'\n", 1)


async def test_pod_has_a_name_under_a_service_with_a_cluster_ip(pods):
    await add_website(pods)
    await add_server(pods, "a", hostname="a", subdomain="web")
    assert await run(pods, "wget -qO- a.web.default.svc:8080") == Execution("fine\n", 0)
    assert (await execute(pods, "nc -z b.web.default.svc 8080")).code == 1


async def test_unknown_variable_does_not_end_the_wait_for_an_endpoint(pods):
    await add_service(pods)
    init = script("until nc -z web 80; do sleep ${PAUSE:-2}; done", name="wait", image="example.com/tools")
    await pods.create(container(), initContainers=[init], wait=60)
    assert "waits for Service default/web" in await describe_problem(pods)


async def test_service_can_publish_pods_that_are_not_ready(pods):
    await add_service(pods, publishNotReadyAddresses=True)
    await add_server(pods, is_ready=False)
    assert (await run(pods, "nc -z web 80")).code == 0


async def test_service_without_a_selector_follows_the_endpoints_that_a_user_wrote(pods):
    await pods.client.create(SERVICES, "default", service("db", None))
    assert (await run(pods, "nc -z db 80")).code == 1
    subsets = [{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 5432}]}]
    await pods.client.create(
        Resource("", "v1", "endpoints"), "default", {"metadata": {"name": "db"}, "subsets": subsets}
    )
    await pods.cluster.settle()
    assert (await execute(pods, "nc -z db 80")).code == 0


@pytest.mark.parametrize(
    "loop",
    [
        WAIT,
        "until nc -z web 80; do echo waiting; sleep 2; done",
        "while ! timeout 1 nc -z web 80 >/dev/null; do sleep 2; done",
        'until [ "$(wget -qO- web)" = fine ]; do sleep 2; done',
    ],
)
async def test_waiting_loop_is_skipped_and_resumes_on_its_beat(pods, loop):
    await pods.set_behavior(match={"container": "server"}, http=HTTP)
    await add_service(pods)
    await pods.create(script(loop), restartPolicy="Never", wait=1000)
    steps = count_steps(pods)
    await pods.advance(30 * DAY + 0.5)
    assert count_steps(pods) - steps < 100  # A loop that prints runs the last round of an advance.
    await add_server(pods)
    await pods.expect_exit("Completed:0", after=1.5)


async def test_waiting_loop_logs_its_first_rounds(pods):
    await add_service(pods)
    await pods.create(script("until nc -z web 80; do echo waiting; sleep 2; done"), wait=599)
    assert await pods.read_log() == "waiting\n" * 300


async def test_short_advances_repeat_a_loops_output_without_running_its_rounds(pods):
    await add_service(pods)
    await pods.create(script("until nc -z web 80; do echo waiting; sleep 1; echo still; sleep 1; done"), wait=10)
    steps = count_steps(pods)
    for _ in range(10):
        await pods.advance(300)
    assert await pods.read_log() == "waiting\nstill\n" * 1505 + "waiting\n"
    assert count_steps(pods) - steps < 2000  # A round has about 30.


@pytest.mark.parametrize(
    ("text", "log"),
    [
        ("until nc -z web 80; do echo a; sleep 2; done; echo up", "a\n" * 26 + "up\n"),
        ("until nc -z web 80; do echo a; sleep 3; done; echo up", "a\n" * 18 + "up\n"),  # It asks at 51 s too.
        ("while sleep 2; do nc -z web 80 && break; echo a; done; echo up", "a\n" * 25 + "up\n"),
        ("timeout 21 sh -c 'until nc -z web 80; do echo a; sleep 2; done'; echo late", "a\n" * 11 + "late\n"),
    ],
)
async def test_loop_that_ends_within_an_advance_logs_each_round(pods, text, log):
    await add_service(pods)
    await pods.set_behavior(match={"container": "server"}, readyAfter="51s")
    await add_server(pods)
    await pods.create(script(text), restartPolicy="Never", wait=300)
    assert await pods.read_log() == log


async def test_loop_that_is_killed_within_an_advance_has_logged_each_round(pods):
    await add_service(pods)
    main = script(PRINTING_LOOP, terminationMessagePolicy="FallbackToLogsOnError", **FAILS_AFTER_20S)
    await pods.create(main, restartPolicy="Never", terminationGracePeriodSeconds=31, wait=300)
    assert await pods.read_log() == "a\n" * 26
    (status,) = (await pods.get_pod())["status"]["containerStatuses"]
    assert status["state"]["terminated"]["message"] == "a\n" * 26


async def test_loop_that_a_signal_ends_has_logged_each_round_until_then(pods):
    await add_service(pods)
    main = script(f"trap 'kill $!' TERM; sleep 1; {PRINTING_LOOP} & wait; echo stopped; sleep 9", **FAILS_AFTER_20S)
    await pods.create(main, restartPolicy="Never", wait=300)
    assert await pods.read_log() == "a\n" * 10 + "stopped\n"


async def test_line_from_another_command_falls_between_the_skipped_rounds(pods):
    await add_service(pods)
    hook = {"postStart": {"exec": {"command": ["sh", "-c", "sleep 21; echo hook > /proc/1/fd/1"]}}}
    await pods.create(script(PRINTING_LOOP, lifecycle=hook), wait=41)
    assert await pods.read_log() == "a\n" * 11 + "hook\n" + "a\n" * 10


async def test_loop_that_prints_sees_a_changed_config_map_on_time(pods):
    await add_service(pods)
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "c"}, "data": {"host": "web"}})
    main = script("until nc -z $(cat /shared/host) 443; do echo waiting; sleep 2; done", **SHARED)
    await pods.create(main, volumes=[{"name": "shared", "configMap": {"name": "c"}}], restartPolicy="Never", wait=10)
    await pods.client.patch(CONFIG_MAPS, "default", "c", {"data": {"host": "kubernetes"}})
    await pods.advance(300)
    assert (await pods.read_log()).count("waiting") <= 45  # The kubelet syncs volumes within 90 seconds.


async def test_log_of_a_loop_continues_after_a_long_advance(pods):
    await add_website(pods)
    await pods.create(script("while true; do wget -qO- http://web; sleep 2; done"), wait=DAY + 1)
    before = await pods.read_log()
    await pods.advance(20)
    assert await pods.read_log() == before + "fine\n" * 10


async def test_loop_that_prints_skips_no_round_outside_an_advance(pods):
    await add_website(pods)
    await pods.create(script("while true; do wget -qO- http://web; sleep 1; done"))
    clock = pods.cluster.clock
    until = clock.now() + 700
    while await clock.step(until):
        pass
    assert await pods.read_log() == "fine\n" * 701


@pytest.mark.parametrize("clock", ["virtual", "ticking"])
def test_only_a_long_wait_skips_the_rounds_of_a_loop_that_prints(clock):
    with Cluster(profile="kubernetes", clock=clock) as cluster:

        def count_rounds_in_wait(seconds: int) -> int:
            before = cluster.logs("loop").count("waiting")
            spec = {"containers": [script(f"sleep {seconds}")], "restartPolicy": "Never"}
            cluster.create(manifest("Pod", f"sleep-{seconds}", spec=spec))
            cluster.wait_for(f"pod/sleep-{seconds}", "jsonpath={.status.phase}=Succeeded", timeout="100h")
            return cluster.logs("loop").count("waiting") - before

        loop = script("until nc -z db.default.svc 80 2>/dev/null; do echo waiting; sleep 1; done")
        cluster.create(manifest("Pod", "loop", spec={"containers": [loop]}))
        cluster.advance("1s")
        assert count_rounds_in_wait(10_000) < 700  # The first 300 rounds, and up to as many until it counts as long.
        assert count_rounds_in_wait(200) >= 200


@pytest.mark.parametrize("body", [":", "i=$((i + 1))"])
async def test_loop_without_a_sleep_stays_within_the_limits(pods, body):
    await add_service(pods)
    await pods.create(initContainers=[script(f"until nc -z web 80; do {body}; done", "wait")], wait=60)
    assert await pods.get_state("wait") == "Running"
    await add_server(pods)
    await pods.advance(1)
    assert await pods.get_state() == "Running"
    assert await list_notices(pods) == []


@pytest.mark.parametrize(
    "text",
    [
        "i=0; until nc -z web 80; do [ $((i += 1)) -gt 400 ] && exit 1; sleep 2; done",
        "end=$(($(date +%s) + 800)); until nc -z web 80; do [ $(date +%s) -ge $end ] && exit 1; sleep 2; done",
        "seq 400 | tr -d 0-9 | while read line; do nc -z web 80; sleep 2; done; exit 1",
        f"timeout 800 sh -c '{WAIT}' || exit 1",
        "(sleep 799; touch stop) & until nc -z web 80 || [ -e stop ]; do sleep 2; done; exit 1",
    ],
)
async def test_loop_that_gives_up_does_so_on_time(pods, text):
    await add_service(pods)
    await pods.create(script(text), restartPolicy="Never")
    await pods.expect_exit("Error:1", after=800)


async def test_loop_beside_a_waiting_one_keeps_running(pods):
    await add_service(pods)
    await pods.create(
        script("until nc -z web 80; do i=$((i+1)); sleep 2; done & while echo; do sleep 2; done"), wait=999
    )
    assert await pods.read_log() == "\n" * 500


async def test_waiting_loop_handles_a_signal(pods):
    await add_service(pods)
    await pods.create(script(f"trap 'exit 0' TERM; {WAIT}"), wait=101)
    await pods.delete()
    await pods.advance(1)
    assert pods.list_statuses()[-2:] == ["Succeeded Completed:0", "deleted"]


async def test_waiting_loop_sees_a_change_to_a_mounted_config_map(pods):
    await add_service(pods)
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "c"}, "data": {"host": "web"}})
    main = script("until nc -z $(cat /shared/host) 443; do sleep 2; done", **SHARED)
    await pods.create(main, volumes=[{"name": "shared", "configMap": {"name": "c"}}], restartPolicy="Never", wait=600)
    await pods.client.patch(CONFIG_MAPS, "default", "c", {"data": {"host": "kubernetes"}})
    await pods.advance(180)
    assert await pods.get_state() == "Completed:0"


@pytest.mark.parametrize("command", [["nc", "-z", "web", "80"], ["wget", "--spider", "web"]])
async def test_exec_probe_follows_the_service(pods, command):
    await add_service(pods)
    await add_server(pods)
    await pods.create(container(image="busybox", args=["sleep", "inf"], readinessProbe={"exec": {"command": command}}))
    await pods.advance(30 * DAY)
    assert (await pods.get_condition("Ready"))["status"] == "True"
    await pods.delete("server", gracePeriodSeconds=0)
    await pods.advance(40)
    assert (await pods.get_condition("Ready"))["status"] == "False"


async def test_changed_reply_reaches_a_waiting_loop(pods):
    await add_website(pods)
    await pods.create(script("until wget -q --spider web/new; do sleep 2; done"), restartPolicy="Never", wait=1001)
    await pods.set_behavior(match={"container": "server"}, http=[{"port": 8080}])
    await pods.expect_exit("Completed:0", after=1)


async def test_why_names_the_service_that_an_init_container_waits_for(pods):
    await add_service(pods)
    await pods.create(initContainers=[script(WAIT, "wait")], volumes=EMPTY_DIR, wait=10)
    prefix = "init container wait waits for Service default/web, which has no ready endpoint: "
    assert await describe_problem(pods) == prefix + "its selector matches no pod that has started"
    await add_server(pods, is_ready=False)
    await pods.advance(2)
    assert await describe_problem(pods) == prefix + "it selects 1 pod, and none is ready"


async def test_why_hides_a_service_whose_name_is_secret(pods):
    await add_service(pods, "hidden")
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "s"}, "stringData": {"HOST": "hidden"}})
    wait = script("until nc -z $HOST 80; do sleep 2; done", "wait", envFrom=[{"secretRef": {"name": "s"}}])
    await pods.create(initContainers=[wait])
    assert await describe_problem(pods) == "init container wait waits for a Service that a Secret may name"


async def test_script_that_has_made_requests_is_not_replayed_in_a_copy(pods):
    await add_service(pods)
    await pods.create(script(f"{WAIT}; sleep 600"), wait=10)
    async with pods.cluster.copy() as copy:
        await copy.settle()
        (notice,) = await list_notices(PodCluster(copy))
        assert "what it did before the server restarted" in notice


@pytest.mark.parametrize(
    ("entry", "field"),
    [
        ({}, "port"),
        ({"port": 65536}, "port"),
        ({"port": 80, "path": "health"}, "path"),
        ({"port": 80, "status": 0}, "status"),
        ({"port": 80, "status": 204, "body": "x"}, "status"),
    ],
)
async def test_invalid_reply_is_rejected(pods, entry, field):
    with pytest.raises(ApiError, match=rf"spec\.http\[0\]\.{field}"):
        await pods.set_behavior(http=[entry])
