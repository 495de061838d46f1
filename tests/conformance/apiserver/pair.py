"""Send the same request to kube-apiserver and to the simulator, and collect the differences."""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPSConnection, RemoteDisconnected
from pathlib import Path
from typing import Any

import orjson

from tests.conformance.apiserver.comparison import Exchange, Request, Response
from tests.conformance.apiserver.known_differences import unexplained_differences
from tests.support.real_control_plane import running_control_plane
from tests.support.servers import ADMIN_TOKEN, running_server
from tests.support.waiting import WAIT_TIMEOUT

TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
ENABLED_ADMISSION = ("TaintNodesByCondition", "StorageObjectInUseProtection")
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

    def close(self) -> None:
        self._http.close()


class ServerPair:
    """Connections to both servers, and the exchanges since the last `assert_agreement`."""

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

    def assert_agreement(self) -> None:
        """Clear the recorded exchanges, and fail if any of them has a difference that is not a known one."""
        exchanges, self.exchanges = self.exchanges, []
        failures = [
            "\n  ".join(map(str, [exchange.request, *differences]))
            for exchange in exchanges
            if (differences := unexplained_differences(exchange))
        ]
        assert not failures, f"{len(failures)} of {len(exchanges)} responses differ:\n" + "\n".join(failures[:10])


@contextmanager
def running_simulator(directory: Path) -> Iterator[Connection]:
    """Run the simulator as a bare API server, with the same administrator as the real one."""
    tokens = directory / "tokens.csv"
    tokens.write_text(f"{ADMIN_TOKEN},admin,admin,system:masters\n")
    options = ("--profile=kubernetes", "--controllers=none", "--nodes=0", f"--token-file={tokens}")
    # The real server is 1.34, which does not have this plugin yet.
    with running_server(directory, *options, "--disable-admission-plugins=PodResizeValidator") as server:
        tls = ssl._create_unverified_context() if server.url.startswith("https") else None
        with closing(Connection(server.url, ADMIN_TOKEN, tls)) as connection:
            yield connection


@contextmanager
def running_pair(directory: Path) -> Iterator[ServerPair]:
    """Run both servers with their files in `directory`."""
    (directory / "simulator").mkdir()
    with (
        running_control_plane(directory, enabled_admission=ENABLED_ADMISSION, extra_flags=FLAGS) as plane,
        closing(Connection(f"https://127.0.0.1:{plane.port}", plane.token, plane.tls)) as real,
        running_simulator(directory / "simulator") as simulated,
    ):
        yield ServerPair(real, simulated)
