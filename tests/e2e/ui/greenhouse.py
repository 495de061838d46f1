"""Run examples/fleet/fleet.yaml with workloads and failures, for the browser tests and the README's picture."""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from kube32_sim.apimachinery.types import JsonObject
from tests.e2e.ui.helpers import advance, set_fault
from tests.support.firmware import stage_firmware
from tests.support.objects import container, deployment, pod_template, service, workload
from tests.support.servers import CLONE, Server, running_server

APPS = "/apis/apps/v1/namespaces/default"
KUBE32 = "/apis/kube32.io/v1"


def build_template(name: str, **node_selector: str) -> JsonObject:
    main = container(name="main", image="wasm://embedded/echo", resources={"requests": {"memory": "16Ki"}})
    return pod_template(name, containers=[main], nodeSelector=node_selector)


@contextmanager
def running_greenhouse(directory: Path, *, off: Iterable[str]) -> Iterator[Server]:
    """Run the greenhouse halfway through a firmware rollout, 20 seconds after the boards `off` have lost power.

    The only pod of the Service `harvest` is on the board `scale`. The sensors of `bay-1` and `scale` are in use.
    """
    options = ("--nodes", str(CLONE / "examples/fleet/fleet.yaml"), "--clock", "virtual", "--seed", "1")
    with running_server(directory, *options) as server, closing(server.http()) as api:
        advance(api, "5s")
        api.post(f"{APPS}/daemonsets", workload("logger", template=build_template("logger")))
        for name, replicas, node_selector in (
            ("harvest", 1, {"kubernetes.io/hostname": "scale"}),
            ("irrigation", 4, {"topology.kubernetes.io/zone": "north"}),
        ):
            api.post(f"{APPS}/deployments", deployment(name, replicas, template=build_template(name, **node_selector)))
            api.post("/api/v1/namespaces/default/services", service(name, {"app": name}))
        for name in ("bme688-bay-1-b0-77", "miniscale-scale-b0-26"):
            api("PATCH", f"{KUBE32}/namespaces/default/devices/{name}", {"spec": {"activation": "Always"}})
        digest = asyncio.run(stage_firmware(server.url, "v2.0.0"))
        api.post(f"{KUBE32}/firmwarerollouts", {"metadata": {"name": "v2"}, "spec": {"sha256": digest}})
        advance(api, "2m")
        for name in off:
            set_fault(api, name, "stopped")
        advance(api, "20s")
        yield server
