"""Test that SIGKILL after any write of a Kestrel preemption leaves each victim stored once, and the job is finished.

With SQLite, the server restarts. With etcd, a standby replica takes over.
"""

import signal
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import PODS
from kube32_sim.options import ServeOptions
from tests.stress.crash.server import CrashingServer
from tests.support import objects
from tests.support.crash_clients import CONNECTION_ERRORS
from tests.support.etcd import fresh_prefix
from tests.support.http import Http
from tests.support.replicas import ELECTION, LEASE, holder
from tests.support.waiting import NEVER, WAIT_TIMEOUT, until

pytestmark = pytest.mark.slow

PATH = "/api/v1/namespaces/default/pods"
# The preemption below writes pods at least this many times, from the preemptor's creation to the last binding.
WRITES = 14
URGENT = objects.pod(
    "urgent",
    requests={"cpu": "4"},
    spec={"priorityClassName": "system-cluster-critical", "nodeSelector": {"kubernetes.io/hostname": "linux-0"}},
)


def get_places(http: Http) -> dict[str, str]:
    """Return the node of each running pod, and the phase of the others."""

    def get_place(pod: JsonObject) -> str:
        return pod["spec"]["nodeName"] if pod["status"]["phase"] == "Running" else pod["status"]["phase"]

    return {get_name(pod): get_place(pod) for pod in http.get(PATH)["items"]}


@pytest.mark.parametrize("writes", range(1, WRITES + 1))
@pytest.mark.parametrize("store", ["sqlite", "etcd"])
def test_crash_during_a_preemption_loses_no_victim(
    store: str, writes: int, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    failover, log = store == "etcd", tmp_path / "servers.log"
    options = ServeOptions(
        port=0,
        profile="kestrel",
        store=request.getfixturevalue("etcd").url + fresh_prefix() if failover else f"sqlite:{tmp_path / 'store'}",
        nodes="linux=2",
        reconcile_interval=0.02,
        not_ready_timeout=NEVER,
        node_lease_duration_seconds=NEVER,
        **({"election": ELECTION} if failover else {}),
    )
    with ExitStack() as stack:

        def start() -> tuple[CrashingServer, Http]:
            server = stack.enter_context(closing(CrashingServer(options, [PODS], log)))
            return server, stack.enter_context(closing(Http(server.url)))

        first, http = start()
        # Only one of the victims fits beside the filler, and it must be the older one.
        for name, node in (("filler", "linux-1"), ("older", "linux-0"), ("newer", "linux-0")):
            http.post(PATH, objects.pod(name, requests={"cpu": "2"}, spec={"nodeName": node}))
            until(lambda: get_places(http)[name] == node, f"{name} runs")  # noqa: B023
        if failover:
            until(lambda: holder(http), "the only replica leads")
        standby = start() if failover else None
        first.crash_after(writes)
        first.read_history(first.started_at, 0)  # The answer shows that the server has got the previous command.
        with suppress(*CONNECTION_ERRORS):
            http.post(PATH, URGENT)
        first.process.join(WAIT_TIMEOUT)
        assert first.process.exitcode == -signal.SIGKILL

        _, http = standby or start()
        assert get_places(http).keys() - {"urgent"} == {"filler", "older", "newer"}
        if failover:  # Release the Lease instead of waiting for it to expire.
            http("PATCH", LEASE, {"spec": {"holderIdentity": ""}})
        assert http.request("POST", PATH, URGENT)[0] in (201, 409)  # The first request may have been lost.
        expected = {"filler": "linux-1", "older": "linux-1", "newer": "Pending", "urgent": "linux-0"}
        until(lambda: get_places(http) == expected, "the preemption is finished")
    assert "Traceback" not in log.read_text()
