"""Containers whose commands run in the simulated shell."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, EVENTS, JOBS, NAMESPACES, SECRETS, SERVICES
from tests.support.objects import service
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import EMPTY_DIR, KEEP, SHARED, Execution, create_job, execute, list_notices, script

pytestmark = pytest.mark.pod_cluster(on_unsimulated="fail")


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_script_sleeps_on_the_cluster_clock_and_decides_the_exit_code(profile: str) -> None:
    async with running_pod_cluster(profile) as pods:
        await pods.create(script("echo a; sleep 600; exit 3"), restartPolicy="Never", wait=599)
        assert (await pods.get_state(), await pods.read_log()) == ("Running", "a\n")
        await pods.advance(1)
        assert await pods.get_state() == "Error:3"


@pytest.mark.parametrize(
    "text", ['echo "sync: rate limit exceeded" >&2; exit 1', "exit 1 # see /dev/zero", "echo 'curl: not found'; exit 1"]
)
async def test_text_in_a_script_does_not_keep_its_job_from_failing(pods: PodCluster, text: str) -> None:
    name = await create_job(pods, container(args=["sh", "-c", text]))
    await pods.advance(5)
    assert await pods.get_state(name=name) == "Error:1"
    assert (await pods.client.get(JOBS, "default", "j"))["status"]["failed"] == 1


async def test_background_job_writes_to_a_copied_descriptor(pods: PodCluster) -> None:
    await pods.create(script("exec 3>&1; (sleep 2; echo b >&3) & echo a; wait"), restartPolicy="Never", wait=1)
    assert await pods.read_log() == "a\n"
    await pods.advance(1)
    assert (await pods.get_state(), await pods.read_log()) == ("Completed:0", "a\nb\n")


async def test_pipes_keep_every_byte(pods: PodCluster) -> None:
    text = r"yes | head -c 100000 | wc -c; timeout 5 printf '\377\000' | base64"
    await pods.create(script(text), restartPolicy="Never")
    assert await pods.read_log() == "100000\n/wA=\n"


async def test_loop_logs_the_cluster_time(pods: PodCluster) -> None:
    await pods.create(script("while true; do date; sleep 5; done"), wait=10)
    assert (await pods.read_log()).splitlines() == [f"Thu Jan  1 00:00:{second:02} UTC 2026" for second in (0, 5, 10)]


@pytest.mark.parametrize(
    "fields",
    [
        {"command": ["sleep", "infinity"]},
        {"args": ["tail", "-f", "/dev/null"]},
        {"image": "registry.k8s.io/pause:3.10"},
    ],
)
async def test_idle_container_keeps_a_job_running(pods: PodCluster, fields: JsonObject) -> None:
    name = await create_job(pods, container(**fields))
    await pods.advance(600)
    assert (await pods.get_state(name=name), await list_notices(pods)) == ("Running", [])


@pytest.mark.parametrize(
    ("command", "seconds", "state", "log"),
    [
        (["sleep", "infinity"], 30, "Error:137", ""),
        (["sh", "-c", 'trap "stop=1" TERM; until [ "$stop" ]; do sleep 1; done'], 1, "Completed:0", ""),
        (["sh", "-c", "trap 'echo bye; sleep 5; exit 0' TERM; sleep 600 & wait"], 5, "Completed:0", "bye\n"),
        (["sh", "-c", "trap 'echo no' TERM; while true; do sleep 1; done"], 30, "Error:137", "no\n"),
    ],
)
async def test_script_decides_how_a_deleted_pod_ends(
    pods: PodCluster, command: list[str], seconds: int, state: str, log: str
) -> None:
    await pods.create(container(image="busybox", command=command), metadata=KEEP)
    await pods.delete()
    await pods.expect_exit(state, after=seconds)
    assert await pods.read_log() == log


@pytest.mark.parametrize("setting", ["shareProcessNamespace", "hostPID"])
async def test_command_is_not_process_1_in_a_shared_namespace(pods: PodCluster, setting: str) -> None:
    spec: JsonObject = {setting: True}
    await pods.create(container(image="alpine", command=["sleep", "infinity"]), metadata=KEEP, **spec)
    await pods.delete()
    assert await pods.get_state() == "Error:143"


async def test_exec_can_stop_a_sidecar_as_airflow_does(pods: PodCluster) -> None:
    command = ["sh", "-c", 'trap "exit 0" INT; while true; do sleep 1; done;']
    await pods.create(container(image="alpine", command=command), restartPolicy="Never")
    await execute(pods, "kill -2 $(pgrep -u $(id -u) -f 'sh')")
    await pods.advance(1)
    assert await pods.get_state() == "Completed:0"


async def test_exec_can_signal_process_1_and_write_to_its_log(pods: PodCluster) -> None:
    await pods.create(script("trap 'echo bye; exit 4' INT; sleep 600 & wait"), restartPolicy="Never")
    await execute(pods, "echo hi > /proc/1/fd/1")
    await execute(pods, "kill -INT 1")
    assert (await pods.get_state(), await pods.read_log()) == ("Error:4", "hi\nbye\n")


async def test_status_has_the_termination_message(pods: PodCluster) -> None:
    await pods.create(script("echo oops > /dev/termination-log; exit 1"), restartPolicy="Never")
    assert (await pods.get_container())["state"]["terminated"]["message"] == "oops\n"


async def test_liveness_probe_restarts_the_container_when_its_file_is_removed(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["cat", "/tmp/healthy"]}, "initialDelaySeconds": 5, "periodSeconds": 5}
    main = script("touch /tmp/healthy; sleep 30; rm -f /tmp/healthy; sleep 600", livenessProbe=probe)
    await pods.create(main, terminationGracePeriodSeconds=2)
    await pods.advance(35)
    assert (await pods.get_container())["restartCount"] == 0
    await pods.advance(30)
    assert (await pods.get_container())["restartCount"] == 1


@pytest.mark.parametrize(("seconds", "ready"), [(1, True), (3, False)])
async def test_probe_fails_if_it_sleeps_beyond_its_timeout(pods: PodCluster, seconds: int, ready: bool) -> None:
    probe = {"exec": {"command": ["sleep", str(seconds)]}, "timeoutSeconds": 2}
    await pods.create(script("sleep infinity", readinessProbe=probe), wait=5)
    assert (await pods.get_container())["ready"] == ready
    assert any("timed out after 2s" in event for event in await pods.count_events()) != ready


async def test_probe_follows_a_config_map(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}})
    main = script("sleep infinity", readinessProbe={"exec": {"command": ["cat", "/shared/ready"]}}, **SHARED)
    await pods.create(main, volumes=[{"name": "shared", "configMap": {"name": "app"}}], wait=60)
    assert not (await pods.get_container())["ready"]
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"ready": ""}})
    await pods.advance(10)
    assert (await pods.get_container())["ready"]


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"command": ["echo hi"]}, 'exec: "echo hi": executable file not found in $PATH'),
        ({"command": ["/app/server --port 80"]}, "stat /app/server --port 80: no such file or directory"),
        ({"image": "bash:5", "command": ["/bin/bash"]}, "stat /bin/bash: no such file or directory"),
        ({"command": ["/shared/missing.sh"]}, "stat /shared/missing.sh: no such file or directory"),
        ({"command": ["/shared/run.sh"]}, '"/shared/run.sh": permission denied'),
    ],
)
async def test_program_that_cannot_be_executed_fails_to_start(
    pods: PodCluster, fields: JsonObject, message: str
) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"run.sh": "#!/bin/sh\n"}})
    volumes = [{"name": "shared", "configMap": {"name": "app"}}]
    assert await pods.run_once(container(**fields, **SHARED), volumes=volumes) == "StartError:128"
    [event] = (await pods.client.list(EVENTS, "default", field_selector="reason=Failed")).items
    assert event["type"] == "Warning"
    assert (await pods.get_container())["state"]["terminated"]["message"].endswith(message)


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({"args": ["/bin/bash", "-c", "true"]}, "Completed:0"),
        ({"args": ["echo", "hello"]}, "Completed:0"),
        ({"image": "busybox", "command": ["echo", "5"]}, "Completed:0"),
        ({"args": ["test", "-n", ""]}, "Error:1"),
        ({"args": ["test", "a", "=", "b"]}, "Error:1"),
        ({"args": ["test", "unit", "all"]}, "NotSimulated:127"),
        ({"args": ["sync"]}, "NotSimulated:127"),
        ({"image": "bash", "args": ["false"]}, "Error:1"),
        ({"image": "bash"}, "Completed:0"),
        ({"image": "busybox", "args": ["printenv", "TERM"], "tty": True}, "Completed:0"),
        ({"command": ["sleep", "1m"]}, "Running"),
        ({"command": ["$(A)"], "env": [{"name": "A", "value": "false"}]}, "Error:1"),
        ({"command": ["sh", "-ec"], "args": ["test $1 = b", "a", "b"]}, "Completed:0"),
        ({"image": "busybox"}, "Completed:0"),
        ({"image": "docker.io/library/ubuntu:24.04@sha256:" + "0" * 64}, "Completed:0"),
        ({"image": "public.ecr.aws/docker/library/bash", "args": ["-c", "[[ a == b ]]"]}, "Error:1"),
        ({"image": "example.com/busybox"}, "NotSimulated:127"),
        ({"image": "alpine", "command": ["wget"]}, "NotSimulated:127"),
        ({"args": ["test"]}, "NotSimulated:127"),
        ({"args": ["--port=80"]}, "NotSimulated:127"),
    ],
)
async def test_entrypoint_is_known_only_for_stock_images_and_standard_programs(
    pods: PodCluster, fields: JsonObject, state: str
) -> None:
    assert await pods.run_once(container(**fields)) == state


async def test_environment_has_every_source_and_expands_references(pods: PodCluster) -> None:
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "db"}, "stringData": {"password": "hunter2"}})
    env = [
        {"name": "A", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
        {"name": "B", "value": "$(A)-$(C)-$$(A)"},
        {"name": "C", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}},
        {"name": "D", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1m"}}},
        {"name": "E", "valueFrom": {"configMapKeyRef": {"name": "none", "key": "k", "optional": True}}},
        {"name": "F", "valueFrom": {"resourceFieldRef": {"resource": "requests.memory"}}},
        {"name": "G", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIPs"}}},
    ]
    main = script(
        'echo $DB_password "$B" $(C) $D ${E-unset} $PWD $HOME $HOSTNAME $KUBERNETES_SERVICE_PORT $F $G',
        env=env,
        envFrom=[{"prefix": "DB_", "secretRef": {"name": "db"}}],
        resources={"limits": {"cpu": "0.25"}},
        workingDir="/work/dir",
    )
    await pods.create(main, metadata={"labels": {"app": "web"}}, restartPolicy="Never")
    host_ip = (await pods.get_status())["hostIP"]
    assert await pods.read_log() == f"hunter2 hunter2-$(C)-$(A) web 250 unset /work/dir /root p 443 0 {host_ip}\n"


async def test_only_services_with_a_cluster_ip_get_variables(pods: PodCluster) -> None:
    ports = [{"name": "dns-udp", "port": 53, "protocol": "UDP"}]
    for name, address in (("my-dns", "10.96.0.53"), ("my-headless", "None")):
        await pods.client.create(SERVICES, "default", service(name, None, ports=ports, clusterIP=address))
    await pods.create(script("env | grep ^MY_ | sort"), restartPolicy="Never")
    assert (await pods.read_log()).splitlines() == [
        "MY_DNS_PORT=udp://10.96.0.53:53",
        "MY_DNS_PORT_53_UDP=udp://10.96.0.53:53",
        "MY_DNS_PORT_53_UDP_ADDR=10.96.0.53",
        "MY_DNS_PORT_53_UDP_PORT=53",
        "MY_DNS_PORT_53_UDP_PROTO=udp",
        "MY_DNS_SERVICE_HOST=10.96.0.53",
        "MY_DNS_SERVICE_PORT=53",
        "MY_DNS_SERVICE_PORT_DNS_UDP=53",
    ]


async def test_exec_sees_the_variables_with_which_the_container_started(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"MODE": "old"}})
    await pods.create(container(envFrom=[{"configMapRef": {"name": "app"}}]))
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"MODE": "new"}})
    assert await execute(pods, "echo $MODE") == Execution("old\n", 0)


@pytest.mark.parametrize(
    ("fields", "state"),
    [
        ({"image": "busybox"}, "Error:1"),
        ({"image": "busybox", "envFrom": [{"secretRef": {"name": "none", "optional": True}}]}, "Error:1"),
        ({"image": "app:1"}, "NotSimulated:127"),
        ({"image": "app:1", "env": [{"name": "MODE", "value": ""}]}, "Error:1"),
    ],
)
async def test_unset_variable_fails_a_script_only_if_the_image_cannot_set_it(
    pods: PodCluster, fields: JsonObject, state: str
) -> None:
    assert await pods.run_once(script('test -n "$MODE"', **fields)) == state


async def test_script_may_read_an_unknown_variable_as_empty(pods: PodCluster) -> None:
    await pods.create(script('echo "<$MODE>"', image="app:1"), restartPolicy="Never")
    assert (await pods.get_state(), await pods.read_log()) == ("Completed:0", "<>\n")


@pytest.mark.parametrize("text", ["echo $KEY", "echo $(KEY)", "echo '$(KEY)'", "echo $DERIVED"])
async def test_value_in_a_secret_that_is_only_assumed_to_exist_is_unknown(pods: PodCluster, text: str) -> None:
    annotations = {"sim.kube32.io/assume-secrets": "true"}
    await pods.client.patch(NAMESPACES, "", "default", {"metadata": {"annotations": annotations}})
    env = [
        {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "generated", "key": "key"}}},
        {"name": "DERIVED", "value": "a$(KEY)"},
    ]
    assert await pods.run_once(script(text, env=env)) == "NotSimulated:127"


@pytest.mark.parametrize(
    ("spec", "text", "log"),
    [
        ({"hostname": "web", "subdomain": "db"}, "hostname; cat /etc/hostname", "web\nweb\n"),
        ({"subdomain": "db", "setHostnameAsFQDN": True}, "hostname", "p.db.default.svc.cluster.local\n"),
        ({"hostnameOverride": "a.b"}, "hostname", "a.b\n"),
        ({"hostNetwork": True}, "hostname", "linux-0\n"),
        ({"hostAliases": [{"ip": "192.0.2.1", "hostnames": ["a"]}]}, "tail -n 1 /etc/hosts", "192.0.2.1\ta\n"),
        ({}, "head -n 1 /etc/resolv.conf", "search default.svc.cluster.local svc.cluster.local cluster.local\n"),
        ({}, "tail -n 2 /etc/resolv.conf", "nameserver 10.96.0.10\noptions ndots:5\n"),
        (
            {"dnsPolicy": "None", "dnsConfig": {"nameservers": ["192.0.2.1"], "options": [{"name": "edns0"}]}},
            "cat /etc/resolv.conf",
            "nameserver 192.0.2.1\noptions edns0\n",
        ),
        (
            {"securityContext": {"runAsUser": 5, "runAsGroup": 8, "fsGroup": 7, "supplementalGroups": [9]}},
            "id -u; id -g",
            "5\n8\n",
        ),
        ({"securityContext": {"runAsUser": 1000}}, "echo $HOME", "/\n"),
    ],
)
async def test_names_and_users_follow_the_spec(pods: PodCluster, spec: dict[str, Any], text: str, log: str) -> None:
    await pods.create(script(text), restartPolicy="Never", **spec)
    assert await pods.read_log() == log


async def test_behavior_script_gets_the_parameters_environment_and_files(pods: PodCluster) -> None:
    text = '[[ $MODE == fast ]] && echo "$*" $(cat /shared/input); sleep 5; exit 3'
    await pods.set_behavior(match={"image": "main:*"}, script=text)
    env = [{"name": "MODE", "value": "fast"}]
    main = container(command=["python", "app.py"], args=["--mode=$(MODE)"], env=env, **SHARED)
    init = script("echo 7 > /shared/input", "init", **SHARED)
    await pods.create(main, initContainers=[init], volumes=EMPTY_DIR, restartPolicy="Never", wait=5)
    assert (await pods.get_state(), await pods.read_log()) == ("Error:3", "app.py --mode=fast 7\n")
    assert not await list_notices(pods)


async def test_behavior_script_replaces_an_unknown_entrypoint(pods: PodCluster) -> None:
    await pods.set_behavior(script='echo "$# $1"')
    await pods.create(container(args=["serve"]), restartPolicy="Never")
    assert (await pods.get_state(), await pods.read_log()) == ("Completed:0", "1 serve\n")


async def test_behavior_script_that_is_not_simulated_is_named(pods: PodCluster) -> None:
    await pods.set_behavior(script="curl http://db.example.com")
    assert await pods.run_once(container()) == "NotSimulated:127"
    assert "its script from ContainerBehavior b is not run" in await pods.read_log()


async def test_memory_limits_that_a_real_node_would_enforce_cause_warnings(pods: PodCluster) -> None:
    requests = pods.cluster.history.log_requests()
    await pods.create(container(resources={"limits": {"memory": "64Mi"}}))
    for usage in ("60Mi", "64Mi", "2Gi"):
        await pods.annotate(memory_usage=usage)
    (exceeded,) = requests.pop_warnings()
    assert "memory usage of 2Gi exceeds" in exceeded


async def test_probe_fails_in_an_unknown_image_although_its_exit_code_is_unknown(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["ls", "/shared/ready"]}, "periodSeconds": 1}
    main = script("sleep 10; touch /shared/ready; sleep 60", image="app:1", readinessProbe=probe, **SHARED)
    await pods.create(main, volumes=EMPTY_DIR, wait=9)
    assert not (await pods.get_container())["ready"]
    await pods.advance(2)
    assert (await pods.get_container())["ready"]
    assert not await list_notices(pods)


async def test_probe_that_times_out_after_reading_an_unknown_variable_is_not_simulated(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["sh", "-c", 'until [ "$PGDATA" ]; do sleep 1; done']}}
    await pods.create(container(livenessProbe=probe), wait=100)
    assert (await pods.get_container())["restartCount"] == 0
    (notice,) = await list_notices(pods)
    assert "PGDATA" in notice


async def test_shared_memory_holds_64_mib(pods: PodCluster) -> None:
    assert await pods.run_once(script("dd if=/dev/zero of=/dev/shm/a bs=1M count=65")) == "Error:1"
    assert "No space left on device" in await pods.read_log()


async def test_running_containers_share_the_hosts_file(pods: PodCluster) -> None:
    await pods.create(
        script("sleep 2; tail -n 1 /etc/hosts; sleep 9"), script("echo a >>/etc/hosts; sleep 9", "writer")
    )
    await pods.advance(2)
    assert await pods.read_log() == "a\n"


async def test_shared_memory_and_resolver_file_keep_changes_but_each_start_rewrites_the_hosts_file(
    pods: PodCluster,
) -> None:
    init = script("for f in /dev/shm/f /etc/resolv.conf /etc/hosts; do echo edited >>$f; done", "init")
    main = script("grep -l edited /dev/shm/f /etc/resolv.conf /etc/hosts")
    await pods.create(main, initContainers=[init], restartPolicy="Never")
    assert await pods.read_log() == "/dev/shm/f\n/etc/resolv.conf\n"


@pytest.mark.parametrize(
    "spec",
    [
        {"hostIPC": True},
        {"initContainers": [container("app")]},
        {"initContainers": [script("true", "first"), container("app")]},
        {"initContainers": [container("app", restartPolicy="Always")]},
    ],
)
async def test_shared_memory_is_unknown_if_something_else_could_write_to_it(pods: PodCluster, spec: JsonObject) -> None:
    assert await pods.run_once(script("test -e /dev/shm/f"), **spec) == "NotSimulated:127"


@pytest.mark.parametrize(
    ("text", "is_read_only", "state"),
    [
        ("echo a >>/etc/hosts", True, "Completed:0"),
        ("echo a >>/etc/resolv.conf", True, "Error:1"),
        ("rm /etc/resolv.conf", False, "Error:1"),
        ("touch /tmp/f; mv /tmp/f /etc/hosts", False, "Error:1"),
        ("touch /tmp/f; cp /tmp/f /etc/hosts", False, "NotSimulated:127"),
    ],
)
async def test_network_files_are_mounted(pods: PodCluster, text: str, is_read_only: bool, state: str) -> None:
    assert await pods.run_once(script(text, securityContext={"readOnlyRootFilesystem": is_read_only})) == state


@pytest.mark.parametrize(("others", "length"), [(2, 4096), (3, 3072)])
async def test_containers_share_12_kib_for_termination_messages(pods: PodCluster, others: int, length: int) -> None:
    idle = [container(f"c{number}", image="registry.k8s.io/pause") for number in range(others)]
    await pods.create(script("seq 5000 >/dev/termination-log"), *idle, restartPolicy="Never")
    assert len((await pods.get_container())["state"]["terminated"]["message"]) == length


async def test_liveness_probe_that_cannot_start_restarts_nothing(pods: PodCluster) -> None:
    await pods.create(script("sleep infinity", livenessProbe={"exec": {"command": ["bash", "-c", "true"]}}), wait=120)
    assert (await pods.get_container())["restartCount"] == 0
    assert any("probe errored" in event and "failed to start exec" in event for event in await pods.count_events())


async def test_ls_lists_the_parent_of_a_volume(pods: PodCluster) -> None:
    await pods.create(script("ls -la /shared", **SHARED), volumes=EMPTY_DIR, restartPolicy="Never")
    assert [line.split()[-1] for line in (await pods.read_log()).splitlines()[1:]] == [".", ".."]


async def test_pause_handles_sigterm(pods: PodCluster) -> None:
    await pods.create(container(image="registry.k8s.io/pause:3.10"), metadata=KEEP)
    await pods.delete()
    assert pods.list_statuses()[-1] == "Succeeded Completed:0"
