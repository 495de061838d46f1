"""Run the real etcd, kube-apiserver, kube-scheduler and kube-controller-manager on loopback, without kubelets."""

import secrets
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

import orjson

from kube32_sim.apimachinery.types import JsonObject
from tests.support.certificates import certificates_for
from tests.support.etcd import running_etcd
from tests.support.ports import reserve_port
from tests.support.programs import KUBE_APISERVER, KUBE_CONTROLLER_MANAGER, KUBE_SCHEDULER, Program
from tests.support.waiting import WAIT_TIMEOUT, until

START_TIMEOUT = 300.0
NEED_CONTROLLERS = ("ServiceAccount", "TaintNodesByCondition", "StorageObjectInUseProtection")
"""Admission plugins that would block pods, nodes or deletions forever without kube-controller-manager."""


class Component:
    """A control plane process and its log. The caller must close it."""

    def __init__(self, program: Program, directory: Path, *flags: str) -> None:
        self._path = directory / f"{program.executable}.log"
        with self._path.open("wb") as log:
            self._process = subprocess.Popen([program.path(), *flags], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.pid = self._process.pid
        self._log, self._unread = self._path.open(errors="replace"), ""

    def check_running(self) -> None:
        assert self._process.poll() is None, self._path.read_text(errors="replace")[-4000:]

    def read_log_until(self, *markers: str) -> list[str]:
        """Return the unread log lines, up to and including the first that contains one of the markers."""
        lines = []

        def read_lines() -> bool:
            self.check_running()
            self._unread += self._log.read()
            while "\n" in self._unread:
                line, _, self._unread = self._unread.partition("\n")
                lines.append(line)
                if any(marker in line for marker in markers):
                    return True
            return False

        until(read_lines, f"{self._path} contains one of {markers}")
        return lines

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._log.close()


class RealControlPlane:
    """An administrator's connection to kube-apiserver. Use `running_control_plane` to get one."""

    def __init__(self, directory: Path, ca: bytes) -> None:
        self.directory, self.port, self.token = directory, reserve_port(), secrets.token_hex()
        self.tls = ssl.create_default_context(cadata=ca.decode())
        self.pids: list[int] = []  # of etcd and kube-apiserver
        self.kubeconfig = directory / "kubeconfig"
        self._connection = HTTPSConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT, context=self.tls)
        (directory / "ca.crt").write_bytes(ca)
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": "ca.crt"}
        config = {
            "clusters": [{"name": "real", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "real", "context": {"cluster": "real", "user": "admin"}}],
            "current-context": "real",
        }
        self.kubeconfig.write_bytes(orjson.dumps(config))

    def request(self, method: str, path: str, body: JsonObject | None = None) -> Any:
        """Send a request that must succeed, and return the decoded response. PATCH sends a merge patch."""
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        self._connection.request(method, path, None if body is None else orjson.dumps(body), headers)
        response = self._connection.getresponse()
        content = response.read()
        assert response.status < 300, f"{method} {path}: {content.decode()}"
        return orjson.loads(content)

    def create(self, obj: JsonObject) -> JsonObject:
        """Create an object, including its status, and return it as stored."""
        stored: JsonObject = self.request("POST", object_path(obj).rpartition("/")[0], obj)
        if "status" in obj and obj["kind"] != "Node":  # Only nodes are created with a status.
            stored = self.request("PATCH", f"{object_path(obj)}/status", {"status": obj["status"]})
        return stored

    def delete(self, obj: JsonObject) -> None:
        """Delete an object immediately."""
        self.request("DELETE", f"{object_path(obj)}?gracePeriodSeconds=0&propagationPolicy=Background")

    def serving_flags(self, port: int) -> list[str]:
        """Return the flags that make a component serve HTTPS on a port from `reserve_port`."""
        files = (f"--{flag}={self.directory / flag}" for flag in ("tls-cert-file", "tls-private-key-file"))
        return ["--bind-address=127.0.0.1", f"--secure-port={port}", "--permit-address-sharing", *files]

    def simulator_flags(self) -> list[str]:
        """Return the flags that give `kube32-sim serve` the same certificate and token as kube-apiserver."""
        files = {"--tls-cert": "tls-cert-file", "--tls-key": "tls-private-key-file", "--token-file": "token-auth-file"}
        return [f"{flag}={self.directory / name}" for flag, name in files.items()]

    def wait_until_ready(self, component: Component, port: int, path: str = "/readyz") -> None:
        def is_ready() -> bool:
            component.check_running()
            try:
                connection.request("GET", path, headers={"Authorization": f"Bearer {self.token}"})
                response = connection.getresponse()
                response.read()
            except OSError, HTTPException:
                connection.close()
                return False
            return response.status == 200

        with closing(HTTPSConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT, context=self.tls)) as connection:
            until(is_ready, f"port {port} serves {path}", START_TIMEOUT)

    def close(self) -> None:
        self._connection.close()

    @contextmanager
    def running_scheduler(self, *flags: str, **settings: Any) -> Iterator[Component]:
        """Run kube-scheduler without client rate limits, and wait until it has loaded all existing objects.

        Args:
            *flags: Additional command-line flags.
            **settings: Fields of the KubeSchedulerConfiguration.
        """
        config = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": str(self.kubeconfig), "qps": 100_000, "burst": 100_000},
            "leaderElection": {"leaderElect": False},
        }
        path = self.directory / "scheduler.json"
        path.write_bytes(orjson.dumps(config | settings))
        port = reserve_port()
        flags = (f"--config={path}", *self.serving_flags(port), *flags)
        with closing(Component(KUBE_SCHEDULER, self.directory, *flags)) as scheduler:
            self.wait_until_ready(scheduler, port)
            yield scheduler

    @contextmanager
    def running_controller_manager(self, *flags: str) -> Iterator[Component]:
        """Run kube-controller-manager without client rate limits, and wait until its controllers are working."""
        flags = (
            f"--kubeconfig={self.kubeconfig}",
            f"--service-account-private-key-file={self.directory / 'service-account-signing-key-file'}",
            f"--flex-volume-plugin-dir={self.directory / 'plugins'}",
            *("--secure-port=0", "--leader-elect=false", "--kube-api-qps=100000", "--kube-api-burst=100000"),
            *flags,
        )
        with closing(Component(KUBE_CONTROLLER_MANAGER, self.directory, *flags)) as manager:
            self.wait_until_ready(manager, self.port, "/api/v1/namespaces/default/serviceaccounts/default")
            yield manager


def object_path(obj: JsonObject) -> str:
    """Return the URL path of an object whose kind has a regular plural."""
    version, kind, metadata = obj["apiVersion"], obj["kind"].lower(), obj["metadata"]
    namespace = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
    plural = f"{kind}es" if kind.endswith("s") else f"{kind}s"
    if kind.endswith("ty"):
        plural = f"{kind[:-1]}ies"
    return f"/{'api' if version == 'v1' else 'apis'}/{version}{namespace}/{plural}/{metadata['name']}"


@contextmanager
def running_control_plane(
    directory: Path,
    disabled_admission: tuple[str, ...] = (),
    enabled_admission: tuple[str, ...] = (),
    extra_flags: tuple[str, ...] = (),
    etcd_executable: str = "",
) -> Iterator[RealControlPlane]:
    """Run etcd, without fsync, and kube-apiserver with their files in `directory`.

    The admission plugins in `NEED_CONTROLLERS` are disabled unless `enabled_admission` names them.
    """
    disabled = [plugin for plugin in NEED_CONTROLLERS + disabled_admission if plugin not in enabled_admission]
    ca, certificate, key = certificates_for("127.0.0.1")
    with (
        running_etcd(directory, executable=etcd_executable, fsync=False) as etcd,
        closing(RealControlPlane(directory, ca)) as plane,
    ):
        flags = [
            f"--etcd-servers=http://127.0.0.1:{etcd.port}",
            *plane.serving_flags(plane.port),
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--disable-admission-plugins={','.join(disabled)}",
            *extra_flags,
        ]
        files = {
            "tls-cert-file": certificate,
            "tls-private-key-file": key,
            "service-account-key-file": certificate,
            "service-account-signing-key-file": key,
            "token-auth-file": f"{plane.token},admin,admin,system:masters\n".encode(),
        }
        for flag, content in files.items():
            (directory / flag).write_bytes(content)
            flags.append(f"--{flag}={directory / flag}")
        with closing(Component(KUBE_APISERVER, directory, *flags)) as server:
            plane.wait_until_ready(server, plane.port)
            plane.wait_until_ready(server, plane.port, "/api/v1/namespaces/default")
            plane.pids = [etcd.pid, server.pid]
            yield plane
