"""Test containers that run as processes on the host."""

import json
import os
import resource
import signal
import ssl
import sys
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api import wait
from kube32_sim.kubelet.runtime.local import manager, program, view
from kube32_sim.kubelet.runtime.local import process as supervision
from kube32_sim.kubelet.runtime.local.janitor import MARKER
from kube32_sim.options import OptionError
from kube32_sim.storage.logs import DEFAULT_LOG_LIMITS
from kube32_sim.testing import Kube32
from kube32_sim.testing.report import describe_cluster
from tests.support import scripts
from tests.support.etcd import Etcd
from tests.support.handles import get_engine, run_in_cluster
from tests.support.local_programs import (
    FAMILY,
    IMAGE,
    OPTIONS,
    SIM,
    build_deployment,
    build_local_pod,
    explain,
    get_status,
    is_alive,
    run,
    start,
    wait_for_exit,
)
from tests.support.objects import manifest
from tests.support.waiting import NEVER, until

SCRATCH = {"volumeMounts": [{"name": "work", "mountPath": "/scratch-volume"}]}
EMPTY_DIR = [{"name": "work", "emptyDir": {}}]


def test_output_and_exit_code_are_those_of_the_container(cluster: Kube32) -> None:
    cluster.set_behavior(image=IMAGE, exit_code=9, log="from the behavior\n")
    cluster.create(build_local_pod("echo out; echo err >&2; exit 3"))
    assert wait_for_exit(cluster)["exitCode"] == 3
    assert sorted(cluster.logs("p").split()) == ["err", "out"]


def test_program_runs_on_a_board() -> None:
    with Cluster(tls_self_signed=True, clock="virtual") as boards:
        boards.run_locally(image=IMAGE)
        assert run(boards, build_local_pod("uname")) == "Linux\n"


def test_newest_rule_replaces_the_command_and_keeps_the_args(cluster: Kube32, tmp_path: Path) -> None:
    command = ["sh", "-c", 'echo "$PWD" "$@" "$LEVEL"', "sh"]
    cluster.run_locally(container="main", command=command, working_dir=tmp_path, env={"LEVEL": "debug"})
    container = {"args": ["--level=$(LEVEL)"], "env": [{"name": "LEVEL", "value": "info"}]}
    assert run(cluster, build_local_pod("exit 1", container=container)) == f"{tmp_path} --level=debug debug\n"


def test_annotations_take_precedence_over_a_rule(cluster: Kube32, tmp_path: Path) -> None:
    pod = build_local_pod(f"touch {tmp_path}/ran")
    pod["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": "4"}
    cluster.create(pod)
    assert wait_for_exit(cluster)["exitCode"] == 4
    assert not (tmp_path / "ran").exists()


def test_environment_has_nothing_else_from_the_host_or_services(cluster: Kube32, temporary: Path) -> None:
    cluster.create(manifest("Service", "db", spec={"ports": [{"port": 5432}]}))
    names = ("PATH", "HOME", "KUBECONFIG", "KUBE32_SIM_ROOT", "KUBERNETES_SERVICE_HOST", "OWN")
    container = {"command": ["env"], "env": [{"name": name, "value": "/pod"} for name in names]}
    variables = dict(line.split("=", 1) for line in run(cluster, build_local_pod("", container=container)).splitlines())
    for name in ("HOME", "KUBECONFIG", "KUBE32_SIM_ROOT"):
        assert Path(variables.pop(name)).is_relative_to(temporary)
    if not view.find_namespace_obstacle():
        host = variables.pop("KUBERNETES_SERVICE_HOST")
        port = variables.pop("KUBERNETES_SERVICE_PORT")
        assert cluster.url == f"https://{host}:{port}"
    assert variables == {"PATH": os.environ["PATH"], "HOSTNAME": "p", "OWN": "/pod", "DB_SERVICE_PORT": "5432"}


def send(cluster: Kube32, path: str, body: JsonObject | None = None, token: str = "") -> tuple[int, str]:
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    request = urllib.request.Request(cluster.url + path, json.dumps(body).encode() if body else None, headers)
    context = ssl.create_default_context(cadata=(get_engine(cluster).access.ca or b"").decode())
    try:
        with urllib.request.urlopen(request, context=context) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def test_kubeconfig_has_the_pods_token_until_the_pod_is_gone(cluster: Kube32) -> None:
    cluster.create(manifest("ServiceAccount", "robot"))
    [path] = start(cluster, build_local_pod("echo $KUBECONFIG; exec sleep 600", serviceAccountName="robot"))
    config = json.loads(Path(path).read_text())
    assert config["contexts"][0]["context"]["namespace"] == "default"
    token = config["users"][0]["user"]["token"]
    cluster.advance("48h")
    code, text = send(cluster, "/api/v1/pods", token=token)
    assert (code, "system:serviceaccount:default:robot" in text) == (403, True)
    cluster.delete("pod/p")
    cluster.wait_for("pod/p", "delete")
    assert send(cluster, "/api/v1/pods", token=token)[0] == 401


def test_volumes_are_below_the_root_and_follow_updates(cluster: Kube32) -> None:
    cluster.create(manifest("ConfigMap", "settings", data={"a": "1", "b": "2"}))
    mounts = [
        {"name": "settings", "mountPath": "/etc/app"},
        {"name": "settings", "mountPath": "/etc/only-a", "subPath": "a"},
    ]
    volumes = [{"name": "settings", "configMap": {"name": "settings"}}]
    pod = build_local_pod("echo $KUBE32_SIM_ROOT; exec sleep 600", container={"volumeMounts": mounts}, volumes=volumes)
    etc = Path(start(cluster, pod)[0]) / "etc"

    def read_files() -> dict[str, str]:
        return {str(path.relative_to(etc)): path.read_text() for path in etc.rglob("*") if path.is_file()}

    assert read_files() == {"app/a": "1", "app/b": "2", "only-a": "1"}
    cluster.patch("configmap/settings", {"data": {"a": "new", "b": None}})
    cluster.advance(59)
    assert read_files() == {"app/a": "1", "app/b": "2", "only-a": "1"}
    cluster.advance(31)
    assert read_files() == {"app/a": "new", "only-a": "1"}


def test_change_to_the_pod_rewrites_only_the_volumes_that_have_changed(cluster: Kube32) -> None:
    labels = {"path": "key", "fieldRef": {"fieldPath": "metadata.labels"}}
    volumes: list[JsonObject] = [{"name": "labels", "downwardAPI": {"items": [labels]}}]
    for name in ("changed", "same"):
        cluster.create(manifest("Secret", name, stringData={"key": "old"}))
        volumes.append({"name": name, "secret": {"secretName": name}})
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    pod = build_local_pod("echo $KUBE32_SIM_ROOT; exec sleep 600", container={"volumeMounts": mounts}, volumes=volumes)
    root = Path(start(cluster, pod)[0])
    os.utime(root / "same/key", (0, 0))
    cluster.patch("secret/changed", {"stringData": {"key": "new"}})
    cluster.patch("pod/p", {"metadata": {"labels": {"a": "b"}}})
    cluster.settle()
    assert (root / "changed/key").read_text() == "new"
    assert (root / "labels/key").read_text() == 'a="b"'
    assert (root / "same/key").stat().st_mtime == 0


def test_empty_dir_is_shared_with_earlier_containers_and_ends_with_the_pod(cluster: Kube32, temporary: Path) -> None:
    init = [
        scripts.script("mkdir /scratch-volume/d; echo a >/scratch-volume/d/f", "script", **SCRATCH),
        scripts.script("echo b >>$KUBE32_SIM_ROOT/scratch-volume/d/f", "local", image=IMAGE, **SCRATCH),
    ]
    script = "cat $KUBE32_SIM_ROOT/scratch-volume/d/f"
    pod = build_local_pod(script, container=SCRATCH, initContainers=init, volumes=EMPTY_DIR)
    assert run(cluster, pod) == "a\nb\n"
    cluster.settle()
    assert [path.name for path in temporary.glob("*programs*/*")] == [MARKER]


def test_script_does_not_guess_what_a_local_program_wrote(cluster: Kube32) -> None:
    init = scripts.script("echo a >$KUBE32_SIM_ROOT/scratch-volume/f", "local", image=IMAGE, **SCRATCH)
    main = {"image": "busybox", **SCRATCH}
    cluster.create(build_local_pod("cat /scratch-volume/f", container=main, initContainers=[init], volumes=EMPTY_DIR))
    cluster.wait_for("pod/p", "condition=Initialized")
    cluster.settle()
    assert "NotSimulated" in [event["reason"] for event in cluster.events("pod/p")]


def test_user_is_warned_that_a_program_misses_the_writes_of_a_script(cluster: Kube32) -> None:
    pod = build_local_pod("true", container=SCRATCH, volumes=EMPTY_DIR)
    pod["spec"]["containers"].append({"name": "helper", "image": "busybox", "command": ["true"], **SCRATCH})
    run(cluster, pod)
    [warning] = get_engine(cluster).history.log_requests().pop_warnings()
    assert 'does not see what the simulated container helper writes to the volume "work"' in warning


@pytest.mark.usefixtures("without_namespaces")
def test_program_without_namespaces_runs_and_its_lacks_are_reported(cluster: Kube32) -> None:
    assert run(cluster, build_local_pod("echo ${KUBERNETES_SERVICE_HOST-unset}")) == "unset\n"
    for text in (explain(cluster), "".join(run_in_cluster(cluster, describe_cluster(get_engine(cluster), 0)))):
        assert "namespaces" in text.partition("the in-cluster configuration and Service names, because")[2]
    with pytest.raises(OptionError, match=r"cannot have `network: isolated`, because .*namespaces"):
        cluster.run_locally(image=IMAGE, network="isolated")


@pytest.mark.usefixtures("without_namespaces")
def test_user_is_warned_that_a_read_only_mount_is_writable(cluster: Kube32) -> None:
    mounts = {"volumeMounts": [{"name": "work", "mountPath": "/scratch-volume", "readOnly": True}]}
    run(cluster, build_local_pod("true", container=mounts, volumes=EMPTY_DIR))
    [warning] = get_engine(cluster).history.log_requests().pop_warnings()
    assert "it can write to /scratch-volume, because readOnly is not enforced" in warning


def test_mount_paths_and_host_paths_do_not_reach_the_host(cluster: Kube32, tmp_path: Path) -> None:
    host = tmp_path / "host"
    host.mkdir()
    (host / "private").touch()
    cluster.create(manifest("ConfigMap", "settings", data={"key": "value"}))
    mounts = [
        {"name": "settings", "mountPath": "/.." * 20 + str(host)},
        {"name": "host", "mountPath": "../../../node"},
    ]
    volumes = [
        {"name": "settings", "configMap": {"name": "settings"}},
        {"name": "host", "hostPath": {"path": str(host)}},
    ]
    script = f"cd $KUBE32_SIM_ROOT; touch node/new; ls node/ .{host}"
    log = run(cluster, build_local_pod(script, container={"volumeMounts": mounts}, volumes=volumes))
    assert log.split() == [f".{host}:", "key", "node/:", "new"]
    assert [path.name for path in host.iterdir()] == ["private"]


@pytest.mark.parametrize("image", [IMAGE, "busybox"])
def test_link_in_a_volume_does_not_lead_a_mount_to_the_host(cluster: Kube32, tmp_path: Path, image: str) -> None:
    cluster.create(manifest("ConfigMap", "settings", data={"key": "value"}))
    work = {"name": "work", "mountPath": "/scratch-volume"}
    script = f"ln -s {tmp_path} $KUBE32_SIM_ROOT/scratch-volume/link"
    init = {"name": "link", "image": image, "command": ["sh", "-c", script], "volumeMounts": [work]}
    container = {"volumeMounts": [work, {"name": "settings", "mountPath": "/scratch-volume/link"}]}
    volumes = [{"name": "work", "emptyDir": {}}, {"name": "settings", "configMap": {"name": "settings"}}]
    cluster.create(build_local_pod("true", container=container, initContainers=[init], volumes=volumes))
    assert "symbolic link" in wait_for_exit(cluster)["message"]
    assert not (tmp_path / "key").exists()


@pytest.mark.parametrize(
    ("rule", "reason"),
    [
        ({"command": ["no-such-program"]}, 'exec: "no-such-program": executable file not found in $PATH'),
        ({"command": ["./no-such-program"]}, 'exec: "./no-such-program": no such file or directory'),
        ({"command": ["/etc/passwd"]}, "Permission denied: '/etc/passwd'"),
        ({"command": ["true"], "working_dir": "/no/such"}, 'the working directory "/no/such" does not exist'),
        ({}, "set the rule's command"),
    ],
)
def test_program_that_cannot_start_is_a_start_error(cluster: Kube32, rule: dict[str, Any], reason: str) -> None:
    cluster.run_locally(image=IMAGE, **rule)
    cluster.create(build_local_pod("", container={"command": None}))
    terminated = wait_for_exit(cluster)
    assert (terminated["reason"], terminated["exitCode"]) == ("StartError", 128)
    assert terminated["message"].endswith(reason)


def test_number_of_programs_is_limited(cluster: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manager, "MAX_PROGRAMS", 1)
    start(cluster, build_local_pod("echo; exec sleep 600", name="first"))
    cluster.create(build_local_pod("true"))
    assert "already running, which is the limit" in wait_for_exit(cluster)["message"]


def test_program_runs_in_a_server_with_many_open_files(cluster: Kube32) -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 2048), limits[1]))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        for _ in range(1024):
            stack.callback(os.close, os.open(os.devnull, os.O_RDONLY))
        assert run(cluster, build_local_pod("echo done")) == "done\n"


def test_log_is_limited(cluster: Kube32) -> None:
    log = run(cluster, build_local_pod("head -c 9000000 /dev/zero; echo end"))
    assert log.endswith("end\n")
    assert len(log) <= DEFAULT_LOG_LIMITS.max_bytes


def test_wait_leaves_a_program_its_real_time(cluster: Kube32) -> None:
    cluster.create(build_local_pod("sleep 0.3", activeDeadlineSeconds=5))
    cluster.wait_for("pod/p", lambda pod: pod["status"]["phase"] in ("Succeeded", "Failed"))
    assert cluster.get("pod/p")["status"]["phase"] == "Succeeded"


def test_server_gets_sigterm_and_its_grace_period_in_real_time(
    cluster: Kube32, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(program, "STARTUP_SECONDS", 0)
    script = f"trap 'sleep 0.5; touch {tmp_path}/stopped; exit' TERM; echo ready; sleep 600 & wait"
    start(cluster, build_local_pod(script, restartPolicy="Always", terminationGracePeriodSeconds=8))
    cluster.delete("pod/p")
    cluster.wait_for("pod/p", "delete")
    assert (tmp_path / "stopped").exists()


def test_default_timeout_ends_a_wait_in_real_time(cluster: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wait, "LOCAL_TIMEOUT", 0.05)
    cluster.create(build_local_pod("exec sleep 600"))
    with pytest.raises(TimeoutError, match="was not met"):
        cluster.wait_for("pod/p", "delete")


def end_grace_period(cluster: Kube32) -> None:
    cluster.delete("pod/p")
    cluster.advance("30s")


@pytest.mark.parametrize(
    "end",
    [
        end_grace_period,
        lambda cluster: cluster.delete("pod/p", grace_period=0) or cluster.advance("2s"),
        lambda cluster: cluster.fault("pod/p", "oom"),
        lambda cluster: cluster.fault("linux-0", "stopped"),
    ],
    ids=["grace period", "forced deletion", "pod fault", "node fault"],
)
def test_processes_end_with_the_container(cluster: Kube32, end: Callable[[Kube32], None]) -> None:
    processes = start(cluster, build_local_pod(f"trap '' TERM; {FAMILY}; wait"))
    assert [is_alive(process) for process in processes] == [True] * 3
    end(cluster)
    cluster.settle()
    assert not any(map(is_alive, processes))


def test_descendants_end_when_the_program_exits(cluster: Kube32) -> None:
    processes = run(cluster, build_local_pod(f"{FAMILY}; mkdir -p $HOME/a/b; chmod 0 $HOME/a")).split()
    assert [is_alive(process) for process in processes] == [False] * 3


def test_processes_end_with_the_cluster(cluster: Kube32) -> None:
    processes = start(cluster, build_local_pod(f"{FAMILY}; wait"))
    cluster.close()
    assert [is_alive(process) for process in processes] == [False] * 3


def test_container_fails_if_its_supervisor_is_killed(cluster: Kube32) -> None:
    *processes, supervisor = start(cluster, build_local_pod(f"{FAMILY} $PPID; wait"))
    os.kill(int(supervisor), signal.SIGKILL)
    assert wait_for_exit(cluster)["exitCode"] == 137
    until(lambda: not any(map(is_alive, processes)), "the processes have ended")


def test_stopped_supervisor_still_reports_an_exit(cluster: Kube32) -> None:
    assert run(cluster, build_local_pod("kill -STOP $PPID; echo done")) == "done\n"


def test_supervisor_that_stays_stopped_blocks_no_other_program(
    cluster: Kube32, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervision, "_WATCHDOG_SECONDS", NEVER)
    monkeypatch.setattr(supervision, "_KILL_SECONDS", 0)
    processes = start(cluster, build_local_pod(f"{FAMILY} $PPID; wait"))
    os.kill(int(processes[-1]), signal.SIGSTOP)
    cluster.fault("pod/p", "oom")
    assert run(cluster, build_local_pod("echo next", name="next")) == "next\n"
    until(lambda: not any(map(is_alive, processes)), "the processes have ended")


def test_only_the_files_of_dead_servers_are_removed_at_the_next_start(cluster: Kube32, temporary: Path) -> None:
    [home] = start(cluster, build_local_pod("echo $HOME; exec sleep 600"))
    abandoned = temporary / "kube32-sim-programs-abandoned"
    (abandoned / "volume").mkdir(parents=True)
    (abandoned / ".kube32-sim").touch()
    (users_own := temporary / "kube32-sim-programs-mine/src").mkdir(parents=True)
    with Cluster(**OPTIONS) as other:
        other.run_locally(image=IMAGE)
        run(other, build_local_pod("true"))
    assert (abandoned.exists(), Path(home).exists()) == (False, True)
    users_own.rmdir()  # This fails if the directory is gone.
    users_own.parent.rmdir()


@pytest.mark.parametrize("depth", [1200, 3000])
def test_deep_mount_path_works_or_is_a_start_error_and_leaves_no_files(cluster: Kube32, depth: int) -> None:
    path = "/d" * depth
    mounts = {"volumeMounts": [{"name": "work", "mountPath": path}]}
    cluster.create(build_local_pod(f"touch $KUBE32_SIM_ROOT{path}/f", container=mounts, volumes=EMPTY_DIR))
    is_too_long = len(path) > os.pathconf("/", "PC_PATH_MAX")
    assert wait_for_exit(cluster)["reason"] == ("StartError" if is_too_long else "Completed")


def test_restart_policy_starts_a_new_process(cluster: Kube32, tmp_path: Path) -> None:
    script = f"echo run >>{tmp_path}/runs; [ $(wc -l <{tmp_path}/runs) = 3 ]"
    cluster.run_locally(image=IMAGE, command=["sh", "-c", script])
    cluster.create(build_local_pod("", container={"command": None}, restartPolicy="OnFailure"))
    [pod] = cluster.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded")
    assert get_status(pod)["restartCount"] == 2
    assert get_engine(cluster).history.log_requests().pop_warnings() == []


def test_server_restart_starts_servers_again_but_repeats_no_task(tmp_path: Path) -> None:
    rules = tmp_path / "rules.json"
    rules.write_text(json.dumps([{"match": {"image": IMAGE}}]))
    options = OPTIONS | {"store": f"sqlite:{tmp_path}/db", "local_programs": rules}
    with Cluster(**options) as first:
        for name, policy in (("server", "Always"), ("task", "Never")):
            script = f"echo {name} >>{tmp_path}/runs; echo {name}; exec sleep 600"
            start(first, build_local_pod(script, name=name, restartPolicy=policy))
    with Cluster(**options) as second:
        until(lambda: "server\n" in second.logs("server").splitlines(keepends=True), "the server runs again")
        assert "NotSimulated" in [event["reason"] for event in second.events("pod/task")]
    with Cluster(**OPTIONS, store=options["store"]) as without_rules:
        without_rules.advance("1m")
        assert get_engine(without_rules).runtime.local_programs is None
    assert (tmp_path / "runs").read_text().split() == ["server", "task", "server"]


def test_rules_require_authentication(tmp_path: Path) -> None:
    with Cluster(clock="virtual") as open_cluster, pytest.raises(OptionError, match="tls_self_signed=True"):
        open_cluster.run_locally(image=IMAGE)
    with pytest.raises(OptionError, match=r"--local-programs requires authentication.*--tls-self-signed"):
        Cluster(local_programs=tmp_path / "rules.yaml")


def test_rules_are_refused_in_strict_mode() -> None:
    with Cluster(tls_self_signed=True, strict=True) as boards, pytest.raises(OptionError, match="with --strict"):
        boards.run_locally(image=IMAGE)


def test_rules_are_refused_with_etcd(etcd: Etcd) -> None:
    store = f"etcd://127.0.0.1:{etcd.port}/local-programs"
    with Cluster(tls_self_signed=True, store=store) as shared, pytest.raises(OptionError, match="with etcd"):
        shared.run_locally(image=IMAGE)


def test_anonymous_request_starts_no_process_whatever_rbac_grants(temporary: Path) -> None:
    group = "rbac.authorization.k8s.io"
    role = {"apiGroup": group, "kind": "ClusterRole", "name": "cluster-admin"}
    subjects = [{"apiGroup": group, "kind": "Group", "name": "system:unauthenticated"}]
    pods = "/api/v1/namespaces/default/pods"
    with Cluster(**OPTIONS) as cluster:
        cluster.create(manifest("ClusterRoleBinding", "x", apiVersion=f"{group}/v1", roleRef=role, subjects=subjects))
        assert send(cluster, pods)[0] == 200
        cluster.run_locally(image=IMAGE)
        assert send(cluster, pods, build_local_pod("true"))[0] == 403
        assert send(cluster, "/api/v1/secrets")[0] == 403
        assert send(cluster, "/readyz")[0] == 200
        cluster.settle()
        assert list(temporary.iterdir()) == [Path(cluster.kubeconfig).parent]


@pytest.mark.parametrize(
    ("subresource", "patch"),
    [
        ("", {"metadata": {"labels": {"local": "yes"}}}),
        ("status", {"metadata": {"labels": {"local": "yes"}}}),
        ("", {"spec": {"containers": [{"name": "main", "image": IMAGE}]}}),
        ("ephemeralcontainers", {"spec": {"ephemeralContainers": [{"name": "x", "image": IMAGE, "command": ["id"]}]}}),
    ],
)
def test_change_to_a_bound_pod_starts_no_process_even_after_a_restart(
    temporary: Path, tmp_path: Path, subresource: str, patch: JsonObject
) -> None:
    rules = tmp_path / "rules.json"
    rules.write_text(json.dumps([{"match": {"image": IMAGE}}, {"match": {"labelSelector": "local"}}]))
    options = OPTIONS | {"store": f"sqlite:{tmp_path}/db", "local_programs": rules}
    with Cluster(**options) as first:
        start(first, build_local_pod("echo; sleep 6000", container={"image": "busybox"}, restartPolicy="Always"))
        run_in_cluster(
            first,
            get_engine(first).client.patch(PODS, "default", "p", patch, kind="strategic", subresource=subresource),
        )
        first.fault("pod/p", "crash")
        first.advance("1m")
        assert get_status(first.get("pod/p"))["restartCount"] == 1
        assert list(temporary.glob("*programs*")) == []
    with Cluster(**options) as second:
        second.advance("1m")
        assert list(temporary.glob("*programs*")) == []


def test_pod_keeps_its_rule_when_it_loses_its_label(cluster: Kube32) -> None:
    cluster.run_locally(labels="local", command=["sh", "-c", "echo local; exec sleep 600"])
    pod = build_local_pod("", container={"image": "other"}, restartPolicy="Always")
    pod["metadata"]["labels"] = {"local": "yes"}
    start(cluster, pod)
    cluster.patch("pod/p", {"metadata": {"labels": None}})
    cluster.fault("pod/p", "crash")
    cluster.wait_for("pod/p", lambda pod: get_status(pod)["restartCount"] == 1)
    until(lambda: cluster.logs("p") == "local\n", "the program runs again")


def test_preview_starts_no_process(cluster: Kube32, temporary: Path) -> None:
    deployment = build_deployment(IMAGE)
    cluster.run_locally(image=IMAGE, command=[sys.executable, "-c", "pass"])
    preview = cluster.create(manifest("SchedulingPreview", "x", apiVersion=SIM, spec={"objects": [deployment]}))
    assert "linux-0" in json.dumps(preview["status"])
    assert list(temporary.iterdir()) == [Path(cluster.kubeconfig).parent]


def test_why_names_the_local_program(cluster: Kube32) -> None:
    start(cluster, build_local_pod("echo; exec sleep 600"))
    spec = {"pod": {"namespace": "default", "name": "p"}}
    explanation = cluster.create(manifest("Explanation", "x", apiVersion=SIM, spec=spec))
    assert [entry["source"] for entry in explanation["status"]["containers"]] == ["LocalProgram"]


def test_timeout_names_unused_rules_and_deployments_that_do_nothing(cluster: Kube32) -> None:
    cluster.apply(build_deployment("operator:1"))
    with pytest.raises(TimeoutError) as raised:
        cluster.wait_for("configmap/result", "create")
    assert f"rule image='{IMAGE}' matched no container" in str(raised.value)
    with pytest.raises(TimeoutError) as raised:
        cluster.wait_for_watch("configmaps", timeout=0)
    assert "not simulated (operator:1)" in str(raised.value)
    assert "run_locally" in str(raised.value)


@pytest.mark.parametrize(
    ("rest", "expected"), [("exec sleep 600", "log of the local program in pod/p/main"), ("exit 3", "with code 3")]
)
def test_timeout_shows_what_a_local_program_did_instead(cluster: Kube32, rest: str, expected: str) -> None:
    start(cluster, build_local_pod(f"echo forbidden; {rest}"))
    if rest == "exit 3":
        cluster.wait_for("pod/p", "jsonpath={.status.phase}=Failed")
    with pytest.raises(TimeoutError, match=f"{expected}.*\n.*forbidden"):
        cluster.wait_for("configmap/result", "create", timeout=0)


def test_failure_report_shows_logs_and_only_unused_rules(cluster: Kube32) -> None:
    cluster.run_locally(image="typo:*")
    start(cluster, build_local_pod("echo stuck; exec sleep 600"))
    report = run_in_cluster(cluster, describe_cluster(get_engine(cluster), 0))
    # Without namespaces, a last section says what the program lacks.
    assert (report[:-2] if view.find_namespace_obstacle() else report) == [
        "  hint: the local program rule image='typo:*' matched no container that started after it was added",
        "  log of the local program in pod/p/main:",
        "    stuck",
    ]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "the file contains no rules"),
        ("match: {image: a}", "expected a list of rules"),
        ("- command: [a]", "rule 1: match must not be empty"),
        ("- match: {image: '', labelSelector: ' '}", "rule 1: match must not be empty"),
        ("- match: {namespace: a, imgae: a}", 'unknown field "imgae" in match'),
        ("- match: {labelSelector: 'a in'}", "match.labelSelector: Invalid value"),
        ("- {match: {image: a}, working_dir: a}", 'unknown field "working_dir" in a rule'),
        ("- {match: {image: a}, command: kopf run}", "command must be a list of words"),
        ("- {match: {image: a}, env: {PORT: 80}}", "env.PORT must be a string, not 80"),
        ("- {match: {image: a}, network: none}", "network must be host or isolated, not 'none'"),
        ("- {match: {image: a}, probes: false}", "probes must be send or assume, not False"),
        ("- {match: {image: a}, env: {A=B: c}}", "is not a valid name"),
    ],
)
async def test_invalid_rule_file_is_rejected(tmp_path: Path, text: str, error: str) -> None:
    (tmp_path / "rules.yaml").write_text(text)
    with pytest.raises(OptionError, match=f"^--local-programs .*rules.yaml: .*{error}"):
        await Engine(**OPTIONS, local_programs=tmp_path / "rules.yaml").start()


def test_start_error_hides_a_program_name_that_comes_from_a_secret(cluster: Kube32) -> None:
    cluster.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"PW": "xyzzy"}})
    fields = {"command": ["/missing/$(PW)"], "envFrom": [{"secretRef": {"name": "s"}}]}
    cluster.create(build_local_pod("", container=fields))
    [pod] = cluster.wait_for("pod/p", lambda pod: pod["status"]["phase"] == "Failed")
    message = pod["status"]["containerStatuses"][0]["state"]["terminated"]["message"]
    assert message.endswith("No such file or directory: ***")
