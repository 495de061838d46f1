"""Each start check, with a pod that it stops or warns about, and the nearest pod that starts without a warning.

Pods that start are created first, so that these tests also fail if a cached result is used for a different pod.
"""

import asyncio
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.runtime.manager import MAX_FAULTLESS_SPECS
from tests.support.pod_cluster import container
from tests.support.pod_starts import (
    CONFIG,
    EMPTY,
    SCRIPTS,
    SECRET,
    STARTS,
    from_secret,
    host_path,
    mount,
    start_all,
    unnamed_pod,
)
from tests.support.scripts import script

NO_MOUNT = "ContainerCreating FailedMount: *"
NO_SANDBOX = "ContainerCreating FailedCreatePodSandBox: *"
NO_CONFIG = "CreateContainerConfigError Failed: *"
NO_START = "StartError:128 *"
NO_EXEC = "Error:255 exec *"
ASSUMES = "Running NotSimulated: Container main: its start assumes that *"
WRONG_TYPE = f"{NO_START}not a directory"
READ_ONLY = f"{NO_START}read-only file system"
SLEEP = ["sleep", "600"]


class Case(NamedTuple):
    """`build(bad)` is a pod whose start matches the glob pattern `outcome`, and `build(good)` is one that starts."""

    build: Callable[[Any], JsonObject]
    bad: object
    good: object
    outcome: str


def with_volume(source: JsonObject) -> JsonObject:
    return unnamed_pod(mount("/data", source))


def with_medium(medium: str) -> JsonObject:
    return with_volume({"emptyDir": {"medium": medium}})


def with_items(paths: list[str]) -> JsonObject:
    return with_volume({"configMap": {"name": "app", "items": [{"key": "app.conf", "path": path} for path in paths]}})


def with_key(key: str) -> JsonObject:
    return with_volume({"secret": {"secretName": "app", "items": [{"key": key, "path": "a"}]}})


def with_app_armor(profile: str) -> JsonObject:
    return unnamed_pod(metadata={"annotations": {"container.apparmor.security.beta.kubernetes.io/main": profile}})


def with_context(context: JsonObject) -> JsonObject:
    return unnamed_pod(spec={"securityContext": context})


def with_sysctl(setting: str) -> JsonObject:
    name, value = setting.split("=")
    return with_context({"sysctls": [{"name": f"net.ipv4.{name}", "value": value}]})


def with_memory(limit: str, **spec: Any) -> JsonObject:
    return unnamed_pod(resources={"limits": {"memory": limit}}, spec=spec)


def with_bandwidth(value: str) -> JsonObject:
    return unnamed_pod(metadata={"annotations": {"kubernetes.io/egress-bandwidth": value}})


def with_variables(**values: str) -> JsonObject:
    return unnamed_pod(env=[{"name": name, "value": value} for name, value in values.items()])


def with_copies(count: int) -> JsonObject:
    return with_variables(A="x" * 100_000, **{f"B{index}": "$(A)" for index in range(count)})


def with_directory_at(path: str, **fields: Any) -> JsonObject:
    return unnamed_pod(mount(path, EMPTY), **fields)


def with_file_at(path: str, **fields: Any) -> JsonObject:
    return unnamed_pod(mount(path, CONFIG, subPath="app.conf"), **fields)


def with_program(name: str, source: JsonObject = SCRIPTS, **fields: Any) -> JsonObject:
    return unnamed_pod(mount("/app", source), command=[f"/app/{name}"], **fields)


def with_mode(mode: int, **context: Any) -> JsonObject:
    return with_program("run.sh", {"configMap": {"name": "app", "defaultMode": mode}}, securityContext=context)


def with_search_path(path: str, **fields: Any) -> JsonObject:
    return unnamed_pod(env=[{"name": "PATH", "value": path}], **fields)


def prepared_by(text: str) -> JsonObject:
    """Return the spec of an init container that runs a script in the first volume, unless the script is empty."""
    init = script(text, "init", volumeMounts=[{"name": "v0", "mountPath": "/work"}])
    return {"initContainers": [init] if text else []}


def with_nested_mount(text: str) -> JsonObject:
    return unnamed_pod(mount("/data", EMPTY, readOnly=True), mount("/data/cache", EMPTY), spec=prepared_by(text))


def with_env_file(text: str, *, optional: bool) -> JsonObject:
    source = {"fileKeyRef": {"volumeName": "v0", "path": "env", "key": "A", "optional": optional}}
    return unnamed_pod(mount("/data", EMPTY), env=[{"name": "A", "valueFrom": source}], spec=prepared_by(text))


def limit_of(name: str) -> JsonObject:
    return {"resourceFieldRef": {"containerName": name, "resource": "limits.cpu"}}


SIMULATED_CSI = {"driver": "csi.sim.kube32.io"}
LOCAL_PROFILE = {"type": "Localhost", "localhostProfile": "audit"}
CASES = {
    # Admission
    "OS label": Case(
        lambda os: unnamed_pod(metadata={"labels": {"kubernetes.io/os": os}}), "windows", "linux", "PodOSSelector*"
    ),
    # Volumes
    "unknown medium": Case(with_medium, "memory", "Memory", f'{NO_MOUNT}unknown storage medium "memory"'),
    "huge pages": Case(with_medium, "HugePages-2Mi", "", f"{NO_MOUNT}no resource request for huge pages"),
    "missing item": Case(with_key, "other", "password", f"{NO_MOUNT}references non-existent secret key: other"),
    "host path of another type": Case(
        with_volume, host_path("/var/log", "File"), host_path("/var/log/", "Directory"), f"{NO_MOUNT}is not a file"
    ),
    "unknown host path": Case(
        with_volume, host_path("/a", "Directory"), host_path("/b", "DirectoryOrCreate"), f"{ASSUMES}hostPath /a;*"
    ),
    "host socket": Case(with_volume, host_path("/run/a.sock", "Socket"), host_path("/run/a.sock"), f"{ASSUMES}socket*"),
    "host file's directory": Case(
        lambda path: with_volume(host_path(path, "FileOrCreate")), "/run/a/lock", "/run/lock", f"{ASSUMES}/run/a,*"
    ),
    "CSI driver": Case(
        with_volume, {"csi": {"driver": "vault"}}, {"csi": SIMULATED_CSI}, f"{ASSUMES}CSI driver vault*"
    ),
    "CSI mode": Case(
        with_volume, {"csi": {"driver": "disks.example.com"}}, {"csi": SIMULATED_CSI}, f'{NO_MOUNT}"Ephemeral" not*'
    ),
    "CSI secret": Case(
        lambda name: with_volume({"csi": {**SIMULATED_CSI, "nodePublishSecretRef": {"name": name}}}),
        "other",
        "app",
        f'{NO_MOUNT}secret "other" not found',
    ),
    "NFS": Case(with_volume, {"nfs": {"server": "a", "path": "/"}}, EMPTY, f"{ASSUMES}nfs volume*"),
    "removed plugin": Case(with_volume, {"cephfs": {"monitors": ["a"]}}, EMPTY, f"{NO_MOUNT}no volume plugin matched"),
    "gitRepo, unless it is unused": Case(
        lambda name: unnamed_pod(
            mount("/data", EMPTY, name=name),
            spec={"volumes": [{"name": "git", "gitRepo": {"repository": "a"}}, {"name": "other", **EMPTY}]},
        ),
        "git",
        "other",
        f"{NO_MOUNT}disabled",
    ),
    "item below an item": Case(with_items, ["a", "a/b"], ["a/c", "a/b"], f"{NO_MOUNT}is a directory"),
    "long item": Case(with_items, ["a" * 256], ["a" * 255], f"{NO_MOUNT}255 characters"),
    "item's container": Case(
        lambda name: with_volume({"downwardAPI": {"items": [{"path": "a", **limit_of(name)}]}}),
        "other",
        "main",
        f"{NO_MOUNT}container other not found",
    ),
    "image volume": Case(
        lambda name: with_volume({"image": {"reference": name}}), "Data", "data", "InvalidImageName *"
    ),
    # Sandbox
    "FQDN": Case(
        lambda size: unnamed_pod(spec={"hostname": "a" * size, "subdomain": "b", "setHostnameAsFQDN": True}),
        37,
        36,
        f"{NO_SANDBOX}65 characters requested)",
    ),
    "log directory": Case(lambda size: unnamed_pod(metadata={"name": "a" * size}), 211, 210, f"{NO_SANDBOX}too long"),
    "malformed bandwidth": Case(with_bandwidth, "10Mbps", "10M", f"{NO_SANDBOX}10Mbps*"),
    "low bandwidth": Case(with_bandwidth, "999", "1k", f"{NO_SANDBOX}unreasonably small*"),
    "high bandwidth": Case(with_bandwidth, "2P", "1P", f"{NO_SANDBOX}unreasonably large*"),
    "group without user": Case(
        with_context, {"runAsGroup": 0}, {"runAsGroup": 0, "runAsUser": 0}, f"{NO_SANDBOX}without user"
    ),
    "pod's SELinux level": Case(
        lambda level: with_context({"seLinuxOptions": {"level": level}}), "c1", "s0:c1,c2", f"{NO_SANDBOX}'level'*"
    ),
    "pod's memory": Case(with_memory, "1Mi", "0", f"{NO_SANDBOX}memory limit too low?)"),
    "pod-level memory": Case(
        lambda limit: unnamed_pod(spec={"resources": {"limits": {"memory": limit}}}), "64", "64Mi", NO_SANDBOX
    ),
    "memory of a module": Case(
        lambda image: unnamed_pod(image=image, resources={"limits": {"memory": "64Ki"}}), "a", "wasm://a", NO_SANDBOX
    ),
    "CPU quota": Case(
        lambda cpu: unnamed_pod(resources={"requests": {"cpu": "1m"}, "limits": {"cpu": cpu}}),
        "500M",
        "500",
        f"{NO_SANDBOX}cpu.max*",
    ),
    "sysctl's syntax": Case(with_sysctl, "tcp_keepalive_time=60s", "tcp_keepalive_time=60", NO_SANDBOX),
    "sysctl's order": Case(with_sysctl, "ip_local_port_range=9000 2000", "ip_local_port_range=2000\t9000", NO_SANDBOX),
    "sysctl's third number": Case(with_sysctl, "tcp_rmem=1 2 3k", "tcp_rmem=1 2 0x3", NO_SANDBOX),
    "sysctl's port": Case(
        with_sysctl, "ip_local_reserved_ports=65536", "ip_local_reserved_ports=1-5,65535", NO_SANDBOX
    ),
    "runtime handler": Case(
        lambda name: unnamed_pod(spec={"runtimeClassName": name}), "runsc", "runc", f"{ASSUMES}runsc*"
    ),
    "user namespace": Case(lambda value: unnamed_pod(spec={"hostUsers": value}), False, True, f"{ASSUMES}hostUsers*"),
    "pod's unmapped group": Case(
        lambda value: unnamed_pod(spec={"hostUsers": value, "securityContext": {"fsGroup": 65536}}),
        False,
        True,
        f"{NO_SANDBOX}setgroups*",
    ),
    "name servers": Case(
        lambda count: unnamed_pod(spec={"dnsConfig": {"nameservers": [f"192.0.2.{n}" for n in range(count)]}}),
        3,
        2,
        "Running DNSConfigForming: Nameserver *: 10.96.0.10 192.0.2.0 192.0.2.1",
    ),
    "search paths": Case(
        lambda count: unnamed_pod(spec={"dnsConfig": {"searches": [f"a{n}" for n in range(count)]}}),
        30,
        29,
        "Running DNSConfigForming: Search Line * a28",
    ),
    # Image and configuration
    "pull secret": Case(
        lambda name: unnamed_pod(spec={"imagePullSecrets": [{"name": name}]}),
        "other",
        "app",
        "Running FailedToRetrieveImagePullSecret: *(other)*",
    ),
    "preloaded image": Case(lambda policy: unnamed_pod(imagePullPolicy=policy), "Never", "Always", f"{ASSUMES}main:1*"),
    "image that usually runs as root": Case(
        lambda user: unnamed_pod(image="nginx:1.27", securityContext={"runAsNonRoot": True, "runAsUser": user}),
        None,
        101,
        f"{ASSUMES}nginx:1.27*root*",
    ),
    "variable's container": Case(
        lambda name: unnamed_pod(env=[{"name": "A", "valueFrom": limit_of(name)}]), "other", "main", NO_CONFIG
    ),
    "missing env file": Case(lambda value: with_env_file("", optional=value), False, True, f"{NO_CONFIG}env file"),
    "unknown env file": Case(lambda value: with_env_file("true", optional=value), False, True, f"{ASSUMES}sets A*"),
    "subPath below a file": Case(
        lambda path: unnamed_pod(mount("/app", CONFIG, subPath=path)), "app.conf/a", "app.conf", f"{NO_CONFIG}subPath*"
    ),
    "container's SELinux level": Case(
        lambda level: unnamed_pod(securityContext={"seLinuxOptions": {"level": level}}),
        "0",
        "s0",
        "CreateContainerError *",
    ),
    "seccomp": Case(
        lambda value: unnamed_pod(securityContext={"seccompProfile": LOCAL_PROFILE, "privileged": value}),
        False,
        True,
        f"{ASSUMES}seccomp profile audit*",
    ),
    "AppArmor": Case(
        lambda profile: with_context({"appArmorProfile": profile}),
        LOCAL_PROFILE,
        {"type": "Unconfined"},
        f"{ASSUMES}AppArmor profile audit*",
    ),
    "AppArmor annotation": Case(with_app_armor, "localhost/audit", "unconfined", f"{ASSUMES}AppArmor profile audit*"),
    "default AppArmor": Case(with_app_armor, "runtime/default", "unconfined", f"{ASSUMES}AppArmor is enabled*"),
    "container's memory": Case(
        lambda limit: with_memory(limit, initContainers=[container("other", restartPolicy="Always")]),
        "512m",
        "512Mi",
        f"{NO_START}too low?)",
    ),
    "doubtful memory": Case(with_memory, "4Mi", "6Mi", f"{ASSUMES}below 6Mi*"),
    "container's unmapped user": Case(
        lambda value: unnamed_pod(spec={"hostUsers": value}, securityContext={"runAsUser": 65536}),
        False,
        True,
        f"{NO_START}unmapped uid*",
    ),
    # Mounts
    "file in a ConfigMap": Case(
        lambda outer: unnamed_pod(mount("/a/b", SECRET, subPath="password"), mount("/a", outer)),
        CONFIG,
        EMPTY,
        WRONG_TYPE,
    ),
    "file on a ConfigMap's key": Case(
        lambda path: unnamed_pod(mount("/a", CONFIG), mount("/a/app.conf", SECRET, subPath=path)),
        "password",
        "",
        WRONG_TYPE,
    ),
    "mount below a file": Case(
        lambda path: unnamed_pod(mount("/a", SECRET, subPath="password"), mount(path, EMPTY)), "/a/b", "/ab", WRONG_TYPE
    ),
    "read-only emptyDir": Case(with_nested_mount, "", "mkdir /work/cache", READ_ONLY),
    "read-only emptyDir with a writer": Case(
        with_nested_mount, "true", "cd /work; mkdir cache", f"{ASSUMES}/data/cache*"
    ),
    "read-only host path": Case(
        lambda path: unnamed_pod(mount("/host", host_path("/"), readOnly=True), mount(path, EMPTY)),
        "/host/data",
        "/host/tmp",
        f"{ASSUMES}mount point /host/data*",
    ),
    "/etc": Case(lambda source: unnamed_pod(mount("/etc", source)), CONFIG, EMPTY, READ_ONLY),
    "/dev": Case(lambda source: unnamed_pod(mount("/dev", source)), EMPTY, host_path("/dev"), f"{NO_START}/dev/null*"),
    "/proc": Case(
        lambda source: unnamed_pod(mount("/proc", source)), EMPTY, host_path("/proc"), f"{NO_START}type proc"
    ),
    "inside /proc": Case(with_file_at, "/proc/version", "/proc/meminfo", f"{NO_START}inside /proc"),
    "inside /sys": Case(with_directory_at, "/sys/fs/data", "/sys/fs/cgroup", f"{ASSUMES}kernel*"),
    "root": Case(with_directory_at, "/", "relative", f"{NO_START}top of rootfs"),
    "long mount path": Case(with_directory_at, "/" + "a" * 256, "/" + "a" * 255, f"{NO_START}too long"),
    "termination log in a ConfigMap": Case(
        lambda source: unnamed_pod(mount("/a", source), terminationMessagePath="/a/log"), CONFIG, EMPTY, READ_ONLY
    ),
    "termination log on a directory": Case(
        lambda path: with_directory_at("/a", terminationMessagePath=path), "/a", "/b", WRONG_TYPE
    ),
    "token below a link": Case(
        lambda image: unnamed_pod(mount("/run/secrets", SECRET), image=image, command=SLEEP),
        "alpine",
        "busybox",
        READ_ONLY,
    ),
    "token below a likely link": Case(
        lambda path: unnamed_pod(mount(path, SECRET)), "/run/secrets", "/var/run/secrets", f"{ASSUMES}not a link*"
    ),
    "file on an image's directory": Case(
        lambda path: with_file_at(path, image="debian", command=SLEEP), "/opt", "/opt/a", WRONG_TYPE
    ),
    "directory on an image's file": Case(
        lambda path: with_directory_at(path, image="busybox", command=SLEEP), "/etc/passwd", "/etc/a.conf", WRONG_TYPE
    ),
    "file on a likely directory": Case(
        with_file_at, "/etc/nginx/conf.d", "/etc/nginx/nginx.conf", f"{ASSUMES}no directory*"
    ),
    "directory on a likely file": Case(
        with_directory_at, "/etc/nginx/nginx.conf", "/etc/nginx/conf.d", f"{ASSUMES}no file*"
    ),
    "file on a usual directory": Case(with_file_at, "/var/log", "/root/.settings", f"{ASSUMES}no directory*"),
    "host path on a likely file": Case(
        lambda kind: unnamed_pod(mount("/etc/a.conf", host_path("/srv/a.conf", kind))),
        "",
        "FileOrCreate",
        f"{ASSUMES}has the file /srv/a.conf*",
    ),
    "misspelled subPath": Case(
        lambda path: unnamed_pod(mount("/a", SECRET, subPath=path)), "passwd", "password", f"{ASSUMES}subPath passwd*"
    ),
    # Process
    "relative workingDir": Case(lambda path: unnamed_pod(workingDir=path), "app", "/app", f"{NO_START}absolute path"),
    "workingDir in a ConfigMap": Case(
        lambda path: unnamed_pod(mount("/a", CONFIG), workingDir=path), "/a/b", "/a", READ_ONLY
    ),
    "workingDir on a file": Case(lambda path: with_file_at("/a/app", workingDir=path), "/a/app", "/a", WRONG_TYPE),
    "workingDir in a host path": Case(
        lambda value: unnamed_pod(mount("/a", host_path("/srv"), readOnly=value), workingDir="/a/b"),
        True,
        False,
        f"{ASSUMES}workingDir*",
    ),
    "null byte in a variable": Case(
        lambda key: unnamed_pod(env=from_secret(key)), "null", "password", f"{NO_START}nul byte*"
    ),
    "null byte, unless the variable is overridden": Case(
        lambda name: unnamed_pod(env=[*from_secret("null"), {"name": name, "value": "a"}]), "B", "VALUE", NO_START
    ),
    "null byte, unless the key is overridden": Case(
        lambda name: unnamed_pod(envFrom=[{"secretRef": {"name": "app"}}], env=[{"name": "latin"}, {"name": name}]),
        "other",
        "null",
        NO_START,
    ),
    "invalid UTF-8": Case(lambda key: unnamed_pod(env=from_secret(key)), "latin", "password", f"{ASSUMES}UTF-8*"),
    "null byte in an argument": Case(lambda word: unnamed_pod(args=[word]), "a\0", "a", f"{NO_EXEC}invalid argument"),
    "long variable": Case(lambda size: with_variables(A="x" * size), 131_070, 131_069, f"{NO_EXEC}list too long"),
    "long argument": Case(lambda size: unnamed_pod(args=["é" * size]), 65_536, 65_535, f"{NO_EXEC}list too long"),
    "large environment": Case(with_copies, 20, 19, f"{ASSUMES}2 MiB*"),
    "huge environment": Case(with_copies, 63, 0, f"{NO_EXEC}list too long"),
    "hidden shell": Case(
        lambda path: unnamed_pod(mount(path, CONFIG), command=["sh", "-c", "sleep 600"]),
        "/bin",
        "/usr/local/bin",
        f"{NO_START}not found in $PATH",
    ),
    "hidden utility": Case(
        lambda image: with_directory_at("/usr/bin", image=image, command=SLEEP), "debian", "busybox", f"{NO_START}$PATH"
    ),
    "hidden linker": Case(
        lambda path: with_directory_at(path, image="alpine", command=SLEEP), "/lib", "/lib/a", f"{NO_EXEC}no such*"
    ),
    "possibly hidden entrypoint": Case(with_directory_at, "/usr", "/usr/share", f"{ASSUMES}/usr/bin*"),
    "program in an empty volume": Case(
        lambda text: with_program("a", EMPTY, spec=prepared_by(text)),
        "",
        r"printf '#!/bin/sh\nsleep 600' >/work/a; chmod +x /work/a",
        f"{NO_START}stat /app/a: no such file or directory",
    ),
    "program outside a stock image": Case(
        lambda image: unnamed_pod(image=image, command=["/app/a"]), "alpine", "app", f"{NO_START}no such*"
    ),
    "missing key": Case(with_program, "other.sh", "run.sh", f"{NO_START}no such file or directory"),
    "directory as program": Case(with_program, ".", "./run.sh", f"{NO_START}is a directory*"),
    "mode": Case(with_mode, 0o644, 0o555, f"{NO_START}permission denied"),
    "mode for another user": Case(
        lambda mode: with_mode(mode, runAsUser=5, runAsGroup=5, capabilities={"drop": ["ALL"]}),
        0o554,
        0o555,
        f"{NO_START}permission denied",
    ),
    "mode for the root group": Case(
        lambda group: with_mode(0o550, runAsUser=5, runAsGroup=group, capabilities={"drop": ["ALL"]}), 5, 0, NO_START
    ),
    "mode for a user with runc's capabilities": Case(
        lambda drop: with_mode(0o744, runAsUser=5, runAsGroup=5, capabilities={"drop": drop}),
        ["ALL"],
        [],
        f"{NO_START}permission denied",
    ),
    "unreadable script": Case(lambda mode: with_mode(mode, runAsUser=5), 0o700, 0o755, "Error:2 *Permission denied"),
    "no #! line": Case(with_program, "bare.sh", "run.sh", f"{NO_EXEC}exec format error"),
    "carriage return": Case(with_program, "windows.sh", "run.sh", f"{NO_EXEC}no such file or directory"),
    "missing interpreter": Case(
        lambda image: with_program("bash.sh", image=image), "alpine", "debian", f"{NO_EXEC}no such*"
    ),
    "PATH in a stock image": Case(
        lambda path: with_search_path(path, image="busybox", command=SLEEP), "/a:$PATH", "/a:/bin", f"{NO_START}$PATH"
    ),
    "PATH in another image": Case(
        lambda path: with_search_path(path, command=["python"]), "/a:$(PATH)", "/a:/usr/bin", f"{ASSUMES}PATH*"
    ),
    "TCP hook": Case(
        lambda hook: unnamed_pod(lifecycle={"postStart": hook}),
        {"tcpSocket": {"port": 80}},
        {"sleep": {"seconds": 1}},
        "Error:143*",
    ),
}


@pytest.fixture(scope="module")
def outcomes() -> dict[str, str]:
    good = {f"good {name}": case.build(case.good) for name, case in CASES.items()}
    return asyncio.run(start_all(good | {name: case.build(case.bad) for name, case in CASES.items()}))


@pytest.mark.parametrize("name", CASES)
def test_check_finds_the_problem_and_passes_the_nearest_good_pod(outcomes: dict[str, str], name: str) -> None:
    assert fnmatchcase(outcomes[name], CASES[name].outcome), outcomes[name]
    assert outcomes[f"good {name}"] == STARTS


async def test_cache_of_results_has_a_size_limit() -> None:
    async with Engine(clock="virtual", nodes=0) as cluster:
        for key in range(2 * MAX_FAULTLESS_SPECS):
            cluster.runtime.add_faultless_specs([key])
        assert 0 < len(cluster.runtime.faultless_specs) <= MAX_FAULTLESS_SPECS
