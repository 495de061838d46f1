"""Test the parts of a pod's view that need unprivileged namespaces."""

import os
import signal
import socket
import sys
from pathlib import Path
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.token_volume import TOKEN_MOUNT_PATH
from kube32_sim.kubelet.runtime.local import view
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.local_programs import (
    IMAGE,
    OPTIONS,
    build_local_pod,
    build_probe,
    build_server_pod,
    install_webhook,
    is_alive,
    list_messages,
    run,
    start,
    wait_for_exit,
)
from tests.support.objects import manifest
from tests.support.waiting import until

# The regular suite must pass where namespaces are forbidden, as they are on Ubuntu 24.04 and in Docker.
pytestmark = pytest.mark.slow

WHO_AM_I = f"""
import http.client, json, os, ssl
os.chdir("{TOKEN_MOUNT_PATH}")
address = os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]
server = http.client.HTTPSConnection(*address, context=ssl.create_default_context(cafile="ca.crt"))
headers = {{"Authorization": "Bearer " + open("token").read(), "Content-Type": "application/json"}}
server.request("POST", "/apis/authentication.k8s.io/v1/selfsubjectreviews", "{{}}", headers)
print(open("namespace").read(), json.load(server.getresponse())["status"]["userInfo"]["username"])
"""


def build_mounting_pod(script: str, *mounts: tuple[str, Path | str] | JsonObject) -> JsonObject:
    """Return a pod with mounts of the emptyDir `work` and the ConfigMap `settings`. A pair is a name and a path."""
    entries = [each if isinstance(each, dict) else {"name": each[0], "mountPath": str(each[1])} for each in mounts]
    volumes = [
        {"name": "work", "emptyDir": {}},
        {"name": "settings", "configMap": {"name": "settings", "optional": True}},
    ]
    return build_local_pod(script, container={"volumeMounts": entries}, volumes=volumes)


def start_idle(cluster: Kube32, pod: JsonObject) -> Path:
    """Start a pod that only sleeps, and return its root directory as it sees it."""
    pod["spec"]["containers"][0]["command"] = ["sh", "-c", "echo $$$$; exec sleep 600"]
    return Path(f"/proc/{start(cluster, pod)[0]}/root")


def test_volumes_cover_the_hosts_files_without_changing_them(cluster: Kube32, tmp_path: Path) -> None:
    host = tmp_path / "host"
    for name in ("covered/hidden", "other/old", "file"):
        (host / name).parent.mkdir(parents=True, exist_ok=True)
        (host / name).write_text("host ")
    (host / "link").symlink_to(host / "covered")
    before = set(host.rglob("*"))
    cluster.create(manifest("ConfigMap", "settings", data={"key": "pod "}))
    pod = build_mounting_pod(
        f"set -e; cd {host}; touch covered/made other/new; cat file new/deep/key link/inner/key other/old; ls /no-such",
        ("work", host / "link"),
        ("work", "/no-such"),
        ("settings", host / "covered/inner"),
        ("settings", host / "new/deep"),
        {"name": "settings", "mountPath": str(host / "file"), "subPath": "key"},
    )
    assert run(cluster, pod).split() == ["pod", "pod", "pod", "host", "inner", "made"]
    assert set(host.rglob("*")) - before == {host / "other/new"}
    assert (host / "file").read_text() == "host "
    assert not Path("/no-such").exists()


def test_read_only_applies_to_each_mount(cluster: Kube32) -> None:
    script = "for d in /ro /rw /conf $KUBE32_SIM_ROOT/ro; do touch $d/f 2>/dev/null && echo $d; done; true"
    read_only = {"name": "work", "mountPath": "/ro", "readOnly": True}
    assert run(cluster, build_mounting_pod(script, read_only, ("work", "/rw"), ("settings", "/conf"))) == "/rw\n"
    assert get_engine(cluster).history.log_requests().pop_warnings() == []


def mount_host_path(script: str, name: str, path: Path | str, path_type: str, *, read_only: bool) -> JsonObject:
    mounts = [{"name": "node", "mountPath": str(path), "readOnly": read_only}]
    volumes = [{"name": "node", "hostPath": {"path": str(path), "type": path_type}}]
    return build_local_pod(script, name=name, container={"volumeMounts": mounts}, volumes=volumes)


@pytest.mark.parametrize("path_type", ["", "File", "FileOrCreate"])
def test_host_path_file_belongs_to_the_node(cluster: Kube32, tmp_path: Path, path_type: str) -> None:
    file = tmp_path / "file"
    file.write_text("user")
    run(cluster, mount_host_path(f"printf node >>{file}", "writer", file, path_type, read_only=False))
    script = f"(echo changed >{file}) 2>/dev/null; cat {file}"
    assert run(cluster, mount_host_path(script, "reader", file, path_type, read_only=True)) == "node"
    assert file.read_text() == "user"


def test_time_zone_file_of_the_node_is_valid(cluster: Kube32) -> None:
    assert run(cluster, mount_host_path("head -c4 /etc/localtime", "p", "/etc/localtime", "", read_only=True)) == "TZif"


@pytest.mark.parametrize("network", ["host", "isolated"])
def test_name_of_the_kubernetes_service_leads_to_the_simulator(cluster: Kube32, network: Any) -> None:
    script = WHO_AM_I.replace('os.environ["KUBERNETES_SERVICE_HOST"]', '"kubernetes.default.svc"')
    cluster.run_locally(image=IMAGE, command=[sys.executable, "-ISc", script], network=network)
    assert run(cluster, build_local_pod("")) == "default system:serviceaccount:default:default\n"


def test_mounted_files_follow_updates_and_the_token_does_not_expire(cluster: Kube32) -> None:
    root = start_idle(cluster, build_mounting_pod("", ("settings", "/conf")))
    token = Path(f"{root}{os.path.realpath(TOKEN_MOUNT_PATH)}/token").read_text()
    cluster.create(manifest("ConfigMap", "settings", data={"key": "new"}))
    cluster.advance("9000h")
    assert (root / "conf/key").read_text() == "new"
    review = manifest("TokenReview", "", apiVersion="authentication.k8s.io/v1", spec={"token": token})
    assert cluster.create(review)["status"]["authenticated"]


def test_program_can_come_from_a_volume(cluster: Kube32) -> None:
    cluster.create(manifest("ConfigMap", "settings", data={"run": "#!/bin/sh\necho mounted"}))
    pod = build_mounting_pod("", ("settings", "/no-such"))
    pod["spec"]["volumes"][1]["configMap"]["defaultMode"] = 0o755
    pod["spec"]["containers"][0]["command"] = ["/no-such/run"]
    assert run(cluster, pod) == "mounted\n"


def test_program_below_a_mount_stays_reachable_and_cannot_be_deleted(cluster: Kube32, tmp_path: Path) -> None:
    script = tmp_path / "project/run"
    script.parent.mkdir()
    script.write_text("#!/bin/sh\nrm run 2>/dev/null; touch ../new $HOME/f && test -s $KUBECONFIG && ls . ..")
    script.chmod(0o755)
    cluster.run_locally(image=IMAGE, command=[script], working_dir=script.parent)
    assert run(cluster, build_mounting_pod("", ("work", tmp_path))).split() == [".:", "run", "..:", "new", "project"]
    assert not (tmp_path / "new").exists()


def test_mount_on_the_working_directory_is_a_start_error(cluster: Kube32, tmp_path: Path) -> None:
    cluster.run_locally(image=IMAGE, working_dir=tmp_path)
    cluster.create(build_mounting_pod("true", ("work", tmp_path)))
    assert f'it would hide the working directory "{tmp_path}"' in wait_for_exit(cluster)["message"]


@pytest.mark.parametrize(("profile", "network"), [("kubernetes", "isolated"), ("kube32", "host")])
def test_in_cluster_configuration_leads_to_the_simulator(profile: str, network: Any) -> None:
    with Cluster(**OPTIONS | {"profile": profile}) as cluster:
        cluster.run_locally(image=IMAGE, command=[sys.executable, "-ISc", WHO_AM_I], network=network)
        assert run(cluster, build_local_pod("")) == "default system:serviceaccount:default:default\n"


def test_hosts_own_token_is_hidden(cluster: Kube32, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    account = tmp_path / "serviceaccount"
    account.mkdir()
    (account / "token").touch()
    monkeypatch.setattr(view, "TOKEN_MOUNT_PATH", str(account))
    script = f"ls {account}; test ! -e $KUBE32_SIM_ROOT{TOKEN_MOUNT_PATH}"
    assert run(cluster, build_local_pod(script, automountServiceAccountToken=False)) == ""


def test_service_names_follow_the_services_of_local_programs(cluster: Kube32) -> None:
    hosts = start_idle(cluster, build_server_pod(0)) / "etc/hosts"
    for name, app, target in (("same", "p", 80), ("mapped", "p", 8080), ("simulated", "other", 80)):
        spec = {"selector": {"app": app}, "ports": [{"port": 80, "targetPort": target}]}
        cluster.create(manifest("Service", name, spec=spec))
    cluster.settle()
    assert [name for name in hosts.read_text().split() if name.endswith(".svc")] == [
        "kubernetes.default.svc",
        "same.default.svc",
    ]
    for reference in ("pod/p", "service/mapped"):
        [message] = list_messages(cluster, reference, "NotSimulated")
        assert '"mapped" by its name, because its port 80 differs from its target port 8080' in message
    lookup = build_local_pod("getent -s files hosts same", name="client")
    assert run(cluster, lookup).split()[0] == "127.0.0.1"
    cluster.delete("service/same")
    cluster.settle()
    assert "same.default" not in hosts.read_text()


def test_isolated_pod_shares_its_network_only_among_its_containers(cluster: Kube32) -> None:
    cluster.run_locally(image=IMAGE, network="isolated")
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        ports = (8080, stranger.getsockname()[1])
        script = f"import socket; print([socket.socket().connect_ex(('127.0.0.1', port)) == 0 for port in {ports}])"
        probe = build_probe(8080) | {"failureThreshold": 600}
        [sidecar] = build_server_pod(8080, restartPolicy="Always", startupProbe=probe)["spec"]["containers"]
        client = {"command": [sys.executable, "-ISc", script]}
        pod = build_local_pod("", container=client, initContainers=[sidecar | {"name": "sidecar"}])
        assert run(cluster, pod) == "[True, False]\n"


def test_isolated_pods_listen_on_one_port_and_get_their_own_requests(cluster: Kube32, tmp_path: Path) -> None:
    cluster.run_locally(image=IMAGE, network="isolated")
    pod = install_webhook(cluster, 9443, tmp_path)
    for name in ("a", "b"):
        cluster.create(pod | {"metadata": {"name": name, "labels": {"app": name}}})
    cluster.wait_for("pods", "condition=Ready")
    for name in ("a", "b"):
        cluster.patch("service/hook", {"spec": {"selector": {"app": name}}})
        with pytest.raises(ApiError, match=f"denied the request: {name} says no"):
            cluster.create(manifest("Secret", "s"))


def test_daemon_without_variables_ends_when_its_supervisor_is_killed(cluster: Kube32) -> None:
    script = "setsid env -i sh -c 'echo $0 $$$$; exec sleep 600' $PPID & wait"
    supervisor, daemon = start(cluster, build_local_pod(script))
    os.kill(int(supervisor), signal.SIGKILL)
    until(lambda: not is_alive(daemon), "the daemon has ended")


def test_program_has_its_pods_host_name(cluster: Kube32) -> None:
    assert run(cluster, build_local_pod("uname -n", name="replica-1")) == "replica-1\n"
    assert socket.gethostname() != "replica-1"


def test_failure_names_the_volume_that_hides_the_containers_script(cluster: Kube32, tmp_path: Path) -> None:
    script = tmp_path / "run"
    script.touch()
    pod = build_mounting_pod("", ("work", tmp_path))
    pod["spec"]["containers"][0]["command"] = ["sh", str(script)]
    cluster.create(pod)
    assert f'the volume at "{tmp_path}" hides the host\'s file "{script}"' in wait_for_exit(cluster)["message"]


def build_reporting_pod(script: str, path: str = "/dev/termination-log", **container: Any) -> JsonObject:
    """Return a pod whose script has its termination log in `$LOG`. It never creates that file on the host."""
    return build_local_pod(
        f"LOG={path}; test -f $LOG || exit 9; {script}", container={"terminationMessagePath": path, **container}
    )


@pytest.mark.parametrize("path", ["/dev/termination-log", "/no-such/log", "/work/log", "{host}"])
def test_termination_message_is_the_end_of_a_private_file(cluster: Kube32, tmp_path: Path, path: str) -> None:
    host = tmp_path / "log"
    host.write_text("host")
    mounts = [{"name": "work", "mountPath": "/work"}]
    pod = build_reporting_pod("printf %5000s done >$LOG", path.format(host=host), volumeMounts=mounts)
    pod["spec"]["volumes"] = [{"name": "work", "emptyDir": {}}]
    run(cluster, pod)
    assert wait_for_exit(cluster)["message"] == "done".rjust(4096)
    assert host.read_text() == "host"


def test_killed_program_keeps_its_termination_message(cluster: Kube32) -> None:
    start(cluster, build_reporting_pod("printf busy >$LOG; echo written; exec sleep 600"))
    cluster.fault("pod/p", "oom")
    assert wait_for_exit(cluster)["message"] == "busy"


def test_own_termination_message_takes_precedence_over_a_suspected_port_clash(cluster: Kube32) -> None:
    with socket.create_server(("127.0.0.1", 0)) as stranger:
        ports = [{"containerPort": stranger.getsockname()[1]}]
        cluster.create(build_reporting_pod("printf mine >$LOG; exit 1", ports=ports))
        assert wait_for_exit(cluster)["message"] == "mine"


@pytest.mark.parametrize("path", ["/no-such", "/dev/stdout", "/dev/null"])
def test_dev_is_private_and_its_devices_work_wherever_the_termination_log_is(cluster: Kube32, path: str) -> None:
    script = "import os; os.ttyname(os.openpty()[1]); print(os.stat('/dev').st_dev, os.path.isfile('/dev/null'))"
    container = {"command": [sys.executable, "-ISc", script], "terminationMessagePath": path}
    device, is_null_replaced = run(cluster, build_local_pod("", container=container)).split()
    assert int(device) != os.stat("/dev").st_dev
    assert is_null_replaced == "False"
