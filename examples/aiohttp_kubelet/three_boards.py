"""Join a cluster as three boards from one process, with aiohttp: `python3 three_boards.py URL [NAME ...]`.

The boards run no code. Each pod is reported as Running, and one that is meant to end, such as a Job's, succeeds.
"""

import argparse
import asyncio
import sys
import time
from contextlib import suppress

import aiohttp

MEMORY_KI = 256
POD_MEMORY_KI = 16  # Every pod takes this much here. ../esp32_kubelet.py reads what it requests.
INTERVAL = 5  # seconds; a third of the Lease's duration
MAX_SILENCE = 7  # seconds after which a heartbeat no longer waits for the end of a sync
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
READY = [{"type": "Ready", "status": "True"}]
NOT_READY = [{"type": "Ready", "status": "False"}]


class Board:
    """The kubelet of one board."""

    def __init__(self, session, name, address):
        self.session = session
        self.name = name
        self.address = address
        self.is_registered = False
        self.server_subtracts_pods = False
        self.last_heartbeat = time.monotonic()

    async def send(self, method, path, body=None, tolerate=()):
        """Send a request and return the response, or None if its status code is in `tolerate`."""
        async with self.session.request(method, path, json=body) as response:
            if response.status in tolerate:
                return None
            response.raise_for_status()
            return await response.json()

    async def register(self):
        """Create the Node, or refresh it if it survived a reboot."""
        # Since its first release, kube32 names its version, and its scheduler subtracts a node's pods.
        self.server_subtracts_pods = "kube32Version" in await self.send("GET", "/version")
        labels = {"kubernetes.io/hostname": self.name, "kube32.io/board": "aiohttp"}
        node = {"metadata": {"name": self.name, "labels": labels}, "status": {"capacity": {"memory": f"{MEMORY_KI}Ki"}}}
        if await self.send("POST", "/api/v1/nodes", node, tolerate=[409]) is None:
            await self.send("PATCH", f"/api/v1/nodes/{self.name}", node)

    async def heartbeat(self, running_pods):
        """Renew the Lease, and report that the node is Ready and how much memory is free."""
        self.last_heartbeat = time.monotonic()
        lease = {"metadata": {"name": self.name}, "spec": {"leaseDurationSeconds": 15}}
        await self.send("PUT", f"{LEASES}/{self.name}", lease)
        free = max(0, MEMORY_KI - POD_MEMORY_KI * running_pods)
        allocatable = MEMORY_KI if self.server_subtracts_pods else free
        report = {"status": {"conditions": READY, "allocatable": {"memory": f"{allocatable}Ki"}}}
        if self.server_subtracts_pods:
            report["metadata"] = {"annotations": {"kube32.io/memory-free": f"{free}Ki"}}
        if await self.send("PATCH", f"/api/v1/nodes/{self.name}", report, tolerate=[404]) is None:
            self.is_registered = False
            raise aiohttp.ClientError(f"404: the server does not know node {self.name}")

    async def sync(self):
        """Start, finish and remove this node's pods, and return how many are running."""
        running_pods = 0
        pods = await self.send("GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{self.name}")
        for pod in pods["items"]:
            # On a slow network, starting a few pods can outlast the Lease.
            if time.monotonic() - self.last_heartbeat > MAX_SILENCE:
                await self.heartbeat(sum(each["status"]["phase"] in ("Pending", "Running") for each in pods["items"]))
            path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])
            phase = pod["status"]["phase"]
            if "deletionTimestamp" in pod["metadata"]:
                await self.send("DELETE", f"{path}?gracePeriodSeconds=0", tolerate=[404])
            elif phase == "Pending":
                await self.report(path, pod, "Running", {"running": {}})
                running_pods += 1
            elif phase == "Running" and pod["spec"].get("restartPolicy", "Always") != "Always":
                await self.report(path, pod, "Succeeded", {"terminated": {"exitCode": 0}})
            elif phase == "Running":
                running_pods += 1
        return running_pods

    async def report(self, path, pod, phase, state):
        """Report a pod's phase, and the state of its first container, which is the only one that a board runs."""
        is_ready = phase == "Running"
        status = {
            "phase": phase,
            "podIP": self.address,
            "hostIP": self.address,
            "conditions": READY if is_ready else NOT_READY,
            "containerStatuses": [{"name": pod["spec"]["containers"][0]["name"], "ready": is_ready, "state": state}],
        }
        await self.send("PATCH", f"{path}/status", {"status": status}, tolerate=[404])

    async def run(self):
        """Poll forever. Register again only if a heartbeat finds that the Node is gone."""
        while True:
            try:
                if not self.is_registered:
                    await self.register()
                    self.is_registered = True
                running_pods = await self.sync()
                await self.heartbeat(running_pods)
                await asyncio.sleep(INTERVAL)
            except (aiohttp.ClientError, TimeoutError) as error:
                print(f"{self.name}: retrying after {type(error).__name__}: {error}", file=sys.stderr)
                await asyncio.sleep(1)


async def main(url, names):
    # Without a timeout, one request that is never answered would let a Lease expire.
    async with aiohttp.ClientSession(url, timeout=aiohttp.ClientTimeout(total=3)) as session:
        boards = [Board(session, name, f"192.168.4.{number}") for number, name in enumerate(names, start=2)]
        await asyncio.gather(*(board.run() for board in boards))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="URL of the API server, such as http://127.0.0.1:6443")
    parser.add_argument("names", nargs="*", default=["desk", "hall", "shed"], help="Names of the nodes")
    args = parser.parse_args()
    with suppress(KeyboardInterrupt):
        asyncio.run(main(args.url, args.names))
