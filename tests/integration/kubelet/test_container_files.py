"""What scripts know about their files and volumes, and who may read and write them."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLAIMS, CONFIG_MAPS, SECRETS, VOLUMES, Resource
from kube32_sim.kubelet.runtime.stock_images import DEFAULT_PATH
from tests.support.objects import claim_manifest
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import EMPTY_DIR, SHARED, Execution, execute, list_notices, script

pytestmark = pytest.mark.pod_cluster(on_unsimulated="fail")

NOT_SIMULATED = "NotSimulated:127"
CLAIM = {"persistentVolumeClaim": {"claimName": "data"}}
HOST_PATH = {"hostPath": {"path": "/mnt/data", "type": "DirectoryOrCreate"}}
TOKEN = {"projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
COUNT = "echo x >> /shared/runs; wc -l < /shared/runs"


async def create_claim(pods: PodCluster, **spec: Any) -> None:
    await pods.client.create(CLAIMS, "default", claim_manifest("data", **spec))


async def run(pods: PodCluster, main: JsonObject | str, source: JsonObject | None = None, **spec: Any) -> str:
    """Run a pod that mounts `source` at /shared, and delete it. Return its log if it succeeds, and else its state."""
    main = script(main, **SHARED) if isinstance(main, str) else main
    volumes = [{"name": "shared", **(source or {"emptyDir": {}})}]
    await pods.create(main, volumes=volumes, restartPolicy="Never", wait=5, **spec)
    state = await pods.get_state()
    result = await pods.read_log() if state == "Completed:0" else state
    await pods.delete(gracePeriodSeconds=0)
    return result


@pytest.mark.parametrize(
    ("image", "text", "result"),
    [
        ("busybox", "test -d /tmp -a ! -e /tmp/a -a ! -e /app && ls /tmp", ""),
        ("alpine", "mkdir /opt/app; ls /opt; id -u; echo $PATH", "app\n0\n" + DEFAULT_PATH + "\n"),
        ("debian", "cat /etc/os-release", NOT_SIMULATED),
        ("alpine", "command -v cat; command -v head", "/bin/cat\n/usr/bin/head\n"),
        ("busybox", "command -v head", "/bin/head\n"),
        ("ubuntu", "bash -c 'a=(1 2); echo ${a[1]}'", "2\n"),
        ("app:1", "test -e /tmp/a", NOT_SIMULATED),
        ("app:1", "echo a > /app/a; cat /app/a; rm /app/a; test ! -e /app/a", "a\n"),
        ("app:1", "cat config.yaml", NOT_SIMULATED),
    ],
)
async def test_only_stock_images_have_known_directories(pods: PodCluster, image: str, text: str, result: str) -> None:
    assert await run(pods, script(text, image=image)) == result


async def test_empty_dir_outlives_a_restart_but_other_files_do_not(pods: PodCluster) -> None:
    text = "test -f /tmp/ran && exit 2; test -f /shared/ran && exit 0; touch /tmp/ran /shared/ran; exit 1"
    await pods.create(script(text, **SHARED), volumes=EMPTY_DIR, restartPolicy="OnFailure", wait=30)
    assert (await pods.get_state(), (await pods.get_container())["restartCount"]) == ("Completed:0", 1)


async def test_sidecar_follows_a_file_in_a_sub_path(pods: PodCluster) -> None:
    mounts = [{"name": "shared", "mountPath": "/out", "subPathExpr": "$(DIR)"}]
    writer = script(
        "echo a > /out/log; sleep 5; echo b >> /out/log; sleep infinity",
        "writer",
        volumeMounts=mounts,
        env=[{"name": "DIR", "value": "x"}],
    )
    await pods.create(writer, script("sleep 1; tail -n +1 -f /shared/x/log", **SHARED), volumes=EMPTY_DIR, wait=10)
    assert await pods.read_log() == "a\nb\n"


async def test_mounted_config_map_follows_updates_except_with_sub_path(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"mode": "fast\n"}})
    mounts = [*SHARED["volumeMounts"], {"name": "shared", "mountPath": "/etc/mode", "subPath": "mode"}]
    main = script("while true; do cat /shared/mode /etc/mode; sleep 90; done", volumeMounts=mounts)
    await pods.create(main, volumes=[{"name": "shared", "configMap": {"name": "app"}}])
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"mode": "slow\n"}})
    await pods.advance(90)
    assert (await pods.read_log()).split() == ["fast", "fast", "slow", "fast"]


async def test_projected_volume_combines_its_sources_behind_links(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"mode": "fast\n"}})
    sources = [
        {"configMap": {"name": "app", "items": [{"key": "mode", "path": "a/mode", "mode": 0o400}]}},
        {"downwardAPI": {"items": [{"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}]}},
        {"configMap": {"name": "app", "items": [{"key": "absent", "path": "b"}], "optional": True}},
    ]
    text = "cd /shared; ls; readlink name; stat -c %a a/mode; cat a/mode name; ! touch new 2>/dev/null"
    assert await run(pods, text, {"projected": {"sources": sources}}) == "a\nname\n..data/name\n400\nfast\np"


async def test_script_reads_a_valid_service_account_token_that_is_renewed(pods: PodCluster) -> None:
    path = "/var/run/secrets/kubernetes.io/serviceaccount/token"
    await pods.create(script(f"for i in 1 2 3; do cat {path} | tee /tmp/$i | md5sum; sleep 2000; done; cat /tmp/3"))
    await pods.advance(6000)
    *sums, token = (await pods.read_log(previous=True)).splitlines()
    assert sums[0] == sums[1] != sums[2]
    reviews = Resource("authentication.k8s.io", "v1", "tokenreviews")
    review = await pods.client.create(reviews, "", {"spec": {"token": token}})
    assert review["status"]["user"]["username"] == "system:serviceaccount:default:default"
    assert review["status"]["user"]["extra"]["authentication.kubernetes.io/pod-name"] == ["p"]


@pytest.mark.parametrize(
    ("image", "context", "result"),
    [
        ("busybox", {}, "example"),
        ("app:1", {"runAsUser": 1000}, "Error:1"),
        ("app:1", {"runAsUser": 1000, "fsGroup": 2000}, "example"),
        ("app:1", {}, NOT_SIMULATED),
    ],
)
async def test_private_secret_needs_root_or_an_fs_group(
    pods: PodCluster, image: str, context: JsonObject, result: str
) -> None:
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "tls"}, "stringData": {"key": "example"}})
    main = script("cat /shared/key", image=image, **SHARED)
    source = {"secret": {"secretName": "tls", "defaultMode": 0o400}}
    assert await run(pods, main, source, securityContext=context) == result


async def test_new_files_in_an_empty_dir_belong_to_the_fs_group(pods: PodCluster) -> None:
    context = {"runAsUser": 1000, "runAsGroup": 3000, "fsGroup": 2000}
    text = "touch /shared/a /tmp/a; stat -c '%u %g %a' /shared /shared/a /tmp/a"
    assert await run(pods, text, securityContext=context) == "0 2000 2777\n1000 2000 644\n1000 3000 644\n"


@pytest.mark.parametrize(
    ("text", "context", "result"),
    [
        ("touch /tmp/a", {"readOnlyRootFilesystem": True}, "Error:1"),
        ("touch /shared/a /dev/shm/a; echo a > /dev/null", {"readOnlyRootFilesystem": True}, ""),
        ("touch /a", {"runAsUser": 1000}, "Error:1"),
        ("chown 5 /shared", {}, ""),
        ("chown 5 /shared", {"capabilities": {"drop": ["ALL"]}, "privileged": True}, ""),
        ("chown 5 /shared", {"capabilities": {"drop": ["ALL"]}}, "Error:1"),
        ("chown 5 /shared", {"capabilities": {"drop": ["ALL"], "add": ["CHOWN"]}}, ""),
    ],
)
async def test_security_context_limits_writes(pods: PodCluster, text: str, context: JsonObject, result: str) -> None:
    assert await run(pods, script(text, securityContext=context, **SHARED)) == result


@pytest.mark.parametrize(
    ("text", "source", "spec", "result"),
    [
        ("cat /etc/hosts", None, {"hostNetwork": True}, NOT_SIMULATED),
        ("cat /etc/resolv.conf", None, {"hostNetwork": True}, NOT_SIMULATED),
        ("cat /etc/resolv.conf", None, {"dnsPolicy": "Default", "dnsConfig": {"searches": ["a"]}}, NOT_SIMULATED),
        ("stat -Lc '%a %u' /shared/token", TOKEN, {"securityContext": {"runAsUser": 5}}, "600 5\n"),
        ("stat -Lc '%a %g' /shared/token", TOKEN, {"securityContext": {"fsGroup": 7}}, "640 7\n"),
        ("stat -c %g /shared", HOST_PATH, {"securityContext": {"fsGroup": 7}}, "0\n"),
        ("test -f /shared", {"hostPath": {"path": "/run/lock", "type": "FileOrCreate"}}, {}, ""),
        ("touch /shared/a", {"emptyDir": {"medium": "Memory"}}, {}, ""),
        ("touch /shared/a", {"persistentVolumeClaim": {"claimName": "data", "readOnly": True}}, {}, "Error:1"),
        ("ls /shared", {"ephemeral": {"volumeClaimTemplate": {"spec": claim_manifest("data")["spec"]}}}, {}, ""),
    ],
)
async def test_mounted_files_follow_the_spec(
    pods: PodCluster, text: str, source: JsonObject | None, spec: JsonObject, result: str
) -> None:
    await create_claim(pods)
    assert await run(pods, text, source, **spec) == result


async def test_empty_dir_in_memory_is_full_at_its_size_limit(pods: PodCluster) -> None:
    source = {"emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}
    assert await run(pods, "head -c 1000000 /dev/zero > /shared/a", source) == ""
    assert await run(pods, "dd if=/dev/zero of=/shared/a bs=1024 count=2000", source) == "Error:1"


@pytest.mark.parametrize("source", [CLAIM, HOST_PATH, {"hostPath": {"path": "/data"}}])
async def test_new_claim_or_host_path_is_empty_and_keeps_its_files(pods: PodCluster, source: JsonObject) -> None:
    await create_claim(pods)
    assert [await run(pods, COUNT, source) for _ in range(2)] == ["1\n", "2\n"]


async def test_recreated_claim_is_empty_again(pods: PodCluster) -> None:
    for _ in range(2):
        await create_claim(pods)
        assert await run(pods, COUNT, CLAIM) == "1\n"
        await pods.client.delete(CLAIMS, "default", "data")
        await pods.advance(5)
    assert pods.cluster.runtime.get_script_runner().budget.files.used == 0


async def test_host_paths_are_shared_with_their_subdirectories_but_not_between_nodes() -> None:
    async with running_pod_cluster(nodes=2) as pods:
        await run(pods, "mkdir /shared/a; echo x > /shared/a/runs", HOST_PATH, nodeName="linux-0")
        inner = {"hostPath": {"path": "/mnt/data/a/"}}
        assert [await run(pods, COUNT, inner, nodeName=node) for node in ("linux-0", "linux-1")] == ["2\n", "1\n"]


@pytest.mark.parametrize(
    "source",
    [
        {"hostPath": {"path": "/var/log", "type": "DirectoryOrCreate"}},
        {"hostPath": {"path": "/data", "type": "Directory"}},
        {"hostPath": {"path": "/etc/localtime"}},
        {"hostPath": {"path": "/"}},
        {"nfs": {"server": "nfs.example", "path": "/"}},
        CLAIM,
    ],
)
async def test_volume_that_existed_before_is_unknown(pods: PodCluster, source: JsonObject) -> None:
    volume = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "nfs": {"server": "a", "path": "/"}}
    await pods.client.create(VOLUMES, "", {"metadata": {"name": "old"}, "spec": volume})
    await create_claim(pods, storageClassName="")
    assert await run(pods, "test -e /shared/a", source) == NOT_SIMULATED


@pytest.mark.parametrize("source", [CLAIM, HOST_PATH])
async def test_claim_or_host_path_is_unknown_after_a_restart(database: str, source: JsonObject) -> None:
    async with running_pod_cluster(store=database, on_unsimulated="fail") as pods:
        await create_claim(pods)
        assert await run(pods, COUNT, source) == "1\n"
    async with running_pod_cluster(store=database, on_unsimulated="fail") as pods:
        assert await run(pods, COUNT, source) == NOT_SIMULATED


@pytest.mark.parametrize(("read_only", "result"), [(False, NOT_SIMULATED), (True, "2\n")])
async def test_claim_is_unknown_once_a_command_that_is_not_simulated_could_write_to_it(
    pods: PodCluster, read_only: bool, result: str
) -> None:
    await create_claim(pods)
    await run(pods, COUNT, CLAIM)
    await run(pods, container(volumeMounts=[{"name": "shared", "mountPath": "/data", "readOnly": read_only}]), CLAIM)
    assert await run(pods, COUNT, CLAIM) == result


@pytest.mark.parametrize(
    "writer",
    [
        container("writer", **SHARED),
        script("sleep 2; /app/server", "writer", image="app:1", **SHARED),
        script("sleep 60", "writer", lifecycle={"postStart": {"exec": {"command": ["setup"]}}}, **SHARED),
    ],
    ids=["program", "script", "hook"],
)
async def test_script_does_not_wait_forever_for_a_writer_that_is_not_simulated(writer: JsonObject) -> None:
    async with running_pod_cluster() as pods:
        await pods.create(writer, script("until [ -f /shared/done ]; do sleep 1; done", **SHARED), volumes=EMPTY_DIR)
        await pods.advance(5)
        assert any("Container main" in notice and "/shared/done" in notice for notice in await list_notices(pods))


async def test_exec_reads_back_what_it_wrote_in_a_container_that_is_not_simulated(pods: PodCluster) -> None:
    await pods.create(container(**SHARED), volumes=EMPTY_DIR)
    await execute(pods, "echo a > /shared/a; echo b > /tmp/b")
    assert await execute(pods, "cat /shared/a /tmp/b") == Execution("a\nb\n", 0)
    assert (await execute(pods, "test -e /shared/c")).code == 127
