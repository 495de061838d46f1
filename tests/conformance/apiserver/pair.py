"""Send the same request to kube-apiserver and to the simulator, and collect the differences."""

import re
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPSConnection, RemoteDisconnected
from pathlib import Path
from typing import Any

import orjson

from tests.conformance.apiserver.comparison import Exchange, Request, Response
from tests.support.real_control_plane import running_control_plane
from tests.support.servers import ADMIN_TOKEN, running_server
from tests.support.waiting import WAIT_TIMEOUT

TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
ENABLED_ADMISSION = ("TaintNodesByCondition", "StorageObjectInUseProtection")
NEWER_ADMISSION = "PodResizeValidator"  # The real server is 1.34, which does not have this plugin yet.
FEATURE_GATES = (
    "ClearingNominatedNodeNameAfterBinding",
    "ContainerRestartRules",
    "DRAConsumableCapacity",
    "DRADeviceBindingConditions",
    "DRADeviceTaints",
    "DRAExtendedResource",
    "DRAPartitionableDevices",
    "DeploymentReplicaSetTerminatingReplicas",
    "EnvFiles",
    "HPAConfigurableTolerance",
    "HostnameOverride",
    "ImageVolume",
    "MutableCSINodeAllocatableCount",
    "PodTopologyLabelsAdmission",
    "RelaxedServiceNameValidation",
    "ResourceHealthStatus",
    "StrictIPCIDRValidation",
)
"""API features that are off by default in 1.34 and on in 1.36."""
FLAGS = ("--allow-privileged", *(f"--feature-gates={gate}=true" for gate in FEATURE_GATES))


class Connection:
    """An administrator's connection to one server. The caller must close it."""

    def __init__(self, url: str, token: str, tls: ssl.SSLContext | None = None) -> None:
        self.url, self.token, self.tls = url, token, tls
        host = url.partition("://")[2]
        self._http = HTTPSConnection(host, context=tls) if tls else HTTPConnection(host)
        self._http.timeout = WAIT_TIMEOUT

    def send(self, request: Request) -> Response:
        headers = {"Authorization": f"Bearer {self.token}", "User-Agent": "differential"}
        body = request.body
        if body is not None:
            headers["Content-Type"] = f"application/{'merge-patch+json' if request.method == 'PATCH' else 'json'}"
            body = body if isinstance(body, bytes) else orjson.dumps(body)
        self._http.request(request.method, request.path, body, {**headers, **request.headers})
        try:
            response = self._http.getresponse()
        except RemoteDisconnected:  # kube-apiserver does this if a handler panics.
            return Response(500, "", [], {"message": "connection closed"})
        content = response.read()
        try:
            decoded = orjson.loads(content)
        except orjson.JSONDecodeError:
            decoded = content.decode(errors="replace")
        quoted = response.headers.get_all("Warning", [])
        warnings = [re.sub(r"\\(.)", r"\1", text.removeprefix("299 - ")[1:-1]) for text in quoted]
        return Response(response.status, response.headers.get("Content-Type", ""), warnings, decoded)

    def delete(self, path: str) -> None:
        """Remove an object at once, even if it has finalizers."""
        if self.send(Request("DELETE", f"{path}?gracePeriodSeconds=0")).body["metadata"].get("finalizers"):
            self.send(Request("PATCH", path, {"metadata": {"finalizers": None}}))

    def close(self) -> None:
        self._http.close()


class ServerPair:
    """Connections to both servers, and the exchanges since the last `check_exchanges`."""

    def __init__(self, real: Connection, simulated: Connection) -> None:
        self.real, self.simulated = real, simulated
        self.exchanges: list[Exchange] = []

    def send(self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None) -> Exchange:
        """Send one request to both servers and record the exchange. PATCH defaults to a merge patch."""
        request = Request(method, path, body, headers or {})
        return self._record(request, request)

    def follow_up(self, previous: Exchange, build: Callable[[Any], Request]) -> Exchange:
        """Send each server a request built from its own earlier response body, and record the exchange."""
        return self._record(build(previous.real.body), build(previous.simulated.body))

    def _record(self, to_real: Request, to_simulated: Request) -> Exchange:
        exchange = Exchange(to_real, self.real.send(to_real), self.simulated.send(to_simulated))
        self.exchanges.append(exchange)
        return exchange


def write_token_file(directory: Path) -> Path:
    """Write the file that gives the simulator the same administrator as the real server."""
    tokens = directory / "tokens.csv"
    tokens.write_text(f"{ADMIN_TOKEN},admin,admin,system:masters\n")
    tokens.chmod(0o600)
    return tokens


@contextmanager
def running_simulator(directory: Path) -> Iterator[Connection]:
    """Run the simulator as a bare API server."""
    options = ("--profile=kubernetes", "--controllers=none", "--nodes=0", f"--token-file={write_token_file(directory)}")
    with running_server(directory, *options, f"--disable-admission-plugins={NEWER_ADMISSION}") as server:
        tls = ssl._create_unverified_context() if server.url.startswith("https") else None
        with closing(Connection(server.url, ADMIN_TOKEN, tls)) as connection:
            yield connection


@contextmanager
def running_real_server(directory: Path) -> Iterator[Connection]:
    with (
        running_control_plane(directory, enabled_admission=ENABLED_ADMISSION, extra_flags=FLAGS) as plane,
        closing(Connection(f"https://127.0.0.1:{plane.port}", plane.token, plane.tls)) as real,
    ):
        yield real
