"""Give a pytest process one address, which leads to the cluster of whichever test is running.

A client that was created at import, or cached, therefore works in every test. From the first cluster on, the address is
served in the event loop that all blocking clusters share. So a cluster takes a connection as if it had arrived at its
own port, and the shared clock has no further thread to watch.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from errno import ECONNREFUSED
from os import getpid, unlink  # This code runs while a test's mocks are in place.
from socket import socket as Socket  # noqa: N812 - pytest-socket replaces `socket.socket` while tests run.
from tempfile import gettempdir
from typing import TYPE_CHECKING

from kube32_sim.testing.environment import HOST
from kube32_sim.testing.isolation import OPT_OUT, REASON
from kube32_sim.testing.isolation.refuser import Refuser, can_refuse_on

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api.running import RunningCluster
    from kube32_sim.testing.isolation.address_server import AddressServer

NO_CLUSTER = (
    f"no simulated cluster is running, and {REASON}; add the kube32 fixture to the test or fixture that sends this "
    f"request, and send no request at import; or else {OPT_OUT}"
)
CLOSED = "no simulated cluster is running, because close() has stopped it"
NEEDS_CREDENTIALS = (
    "this client was configured before the cluster started, but a cluster with TLS or tokens is served only on its own "
    "port; load the kubeconfig again and create a new client, or start the cluster without those options"
)
_UNSERVED_PORT = 1  # Some clients would take port 0 for the default, 80.


class ProcessAddress:
    """A loopback port, which is reserved on first use, and the cluster to which it leads.

    Attributes:
        cluster: Where the address leads. `lead_to` changes this.
        refusal_count: How often a client has been refused for lack of a fixture.
    """

    def __init__(self, warn: Callable[[str], None]) -> None:
        self.refusal_count = 0
        self._pid = getpid()
        self._is_closed = False
        self._warn = warn
        self._listener: Socket | None = None
        self._port = 0
        self._refuser: Refuser | None = None
        self._server: AddressServer | None = None
        self.cluster: RunningCluster | None = None

    @property
    def port(self) -> int:
        if not self._port:
            try:
                self._listener = Socket()
                self._listener.bind((HOST, 0))
                self._port = self._listener.getsockname()[1]
            except OSError:  # A sandbox may forbid sockets, and a project without a cluster must still run there.
                self._port = _UNSERVED_PORT
        return self._port

    @property
    def url(self) -> str:
        return f"http://{HOST}:{self.port}"

    @property
    def kubeconfig_text(self) -> str:
        """The default kubeconfig. `build_kubeconfig` gives the reasons for its fields, but is slow to import."""
        return (
            "apiVersion: v1\n"
            f"clusters:\n- name: kube32-sim\n  cluster:\n    server: {self.url}\n    insecure-skip-tls-verify: true\n"
            "kind: Config\n"
            "users: [{name: kube32-sim, user: {extensions: []}}]\n"
            "contexts: [{name: kube32-sim, context: {cluster: kube32-sim, user: kube32-sim}}]\n"
            "current-context: kube32-sim\n"
        )

    def serve(self) -> None:
        """Begin to answer, or to pass connections on once there is a cluster, unless that has been done."""
        if self._pid != getpid():
            if self._server is not None:
                self._port = 0  # This is a fork, and its parent answers on the inherited port.
            self._pid, self._refuser, self._server = getpid(), None, None
        if self._server is not None or self._is_closed or self.port == _UNSERVED_PORT:
            return
        assert self._listener is not None
        if self.cluster is not None:
            from kube32_sim.testing.isolation.address_server import AddressServer

            if self._refuser is not None:
                self._refuser.close()
            self._server = AddressServer(self._listener, self._choose_cluster)
        elif can_refuse_on(self._listener):
            self._refuser = self._refuser or Refuser(self._listener, self._refuse)
            self._refuser.resumes_after_fork = True
            self._refuser.start()

    def leave_to_next_fork(self) -> None:
        """Let a fork that runs a test, as under pytest-forked, answer in this process's place. `serve` ends that."""
        if self._refuser is not None:
            self._refuser.resumes_after_fork = False

    def close(self) -> None:
        self._is_closed = True
        if self._refuser is not None:
            self._refuser.close()
        if self._server is not None:
            self._server.close()
            self._server = None
        if self._listener is not None:
            self._listener.close()

    def lead_to(self, cluster: RunningCluster | None) -> None:
        """Lead to another cluster, end the open connections, and remove what clients have saved about the old one."""
        if cluster is self.cluster:
            return
        self.cluster = cluster
        self.serve()
        if self._server is not None:
            self._server.end_connections()
        self._remove_discovery_cache()

    def check_is_served(self) -> None:
        """Refuse a client of this process if there is no cluster.

        Other processes get a 503, which alone can tell them the reason. Here, `except ApiException` would hide that.
        """
        found = self._find_cluster(self.cluster if self._server else None)
        if isinstance(found, str):
            raise ConnectionRefusedError(ECONNREFUSED, f"kube32-sim: {found}")  # aiohttp shows only `strerror`.

    def _find_cluster(self, cluster: RunningCluster | None) -> RunningCluster | str:
        """Return the running cluster, or else the reason why there is none."""
        if cluster is None:
            return self._refuse()
        return CLOSED if cluster.is_closed else cluster

    def _refuse(self) -> str:
        self.refusal_count += 1
        return NO_CLUSTER

    def _choose_cluster(self) -> RunningCluster | str:
        """Return the cluster for a new connection, or else the reason to refuse it."""
        cluster = self._find_cluster(self.cluster)
        if isinstance(cluster, str):
            return cluster
        if cluster.engine.options.requires_authentication:  # This includes every cluster that can run local programs.
            self._warn(f"a client was refused: {NEEDS_CREDENTIALS}")
            return NEEDS_CREDENTIALS
        return cluster

    def _remove_discovery_cache(self) -> None:
        """Remove the file in which the dynamic clients of `kubernetes` and `kubernetes_asyncio` list resource types."""
        from hashlib import md5  # A pytest run without a cluster need not load this.

        with suppress(OSError):
            unlink(f"{gettempdir()}/osrcp-{md5(self.url.encode(), usedforsecurity=False).hexdigest()}.json")
