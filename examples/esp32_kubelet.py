"""Join a cluster as an ESP32 board, using kube32's kubelet protocol and only the standard library.

The board has no clock, so it sends no timestamps. It runs no code: each pod is reported as Running and logs one line.
Put your own code in `start`, and report that a pod has succeeded or failed in `get_exit_code`.
It also takes part in firmware rollouts, in `update_firmware`.

If the server requires a bearer token, set KUBE32_TOKEN.
"""

import argparse
import hashlib
import json
import os
import re
import sys
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException

ADDRESS = "192.168.4.2"
MEMORY = 256 * 1024
UNITS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}
SECONDS_PER_HEARTBEAT = 5
FIRMWARE = "/apis/kube32.io/v1/firmware"
BYTES_PER_RANGE = 32 * 1024


def requested_memory(container):
    """Return a container's memory request in bytes, or the 16Ki that the scheduler assumes."""
    resources = container.get("resources", {})
    amounts = resources.get("requests") or resources.get("limits", {})
    number, suffix = re.fullmatch(r"\+?([0-9.]*)(.*)", amounts.get("memory", "0")).groups()
    return int(float(number or 0) * UNITS.get(suffix, 0)) or 16 * 1024


class Kubelet:
    """The node agent of one board."""

    def __init__(self, server, name):
        self.server, self.name = server, name
        self.is_registered = False
        self.server_subtracts_pods = False
        self.epoch = int.from_bytes(os.urandom(6), "big")  # identifies this boot in log uploads
        self.sequence = 0
        self.running = {}  # usage by pod UID
        self.last_heartbeat = time.monotonic()
        self.firmware = {
            "sha256": hashlib.sha256(b"factory").hexdigest(),
            "version": "0.0.0",
            "state": "Confirmed",
            "failed": None,
        }
        self.target = None  # the digest of the image that a rollout has assigned to this node

    def send(self, method, path, body=None, tolerate=()):
        """Send a request and return the response, or None if its status code is in `tolerate`."""
        headers = {
            "Content-Type": "application/json",
            "Accept": "application/json",
            "User-Agent": "kubelet/v1.33.0",
            "Connection": "close",
        }
        if token := os.environ.get("KUBE32_TOKEN"):
            headers["Authorization"] = f"Bearer {token}"
        with closing(HTTPConnection(self.server, timeout=3)) as connection:
            connection.request(method, path, body and json.dumps(body, separators=(",", ":")) + "\n", headers)
            response = connection.getresponse()
            data = response.read()
        if response.status in tolerate:
            return None
        if response.status >= 300:
            raise HTTPException(f"{method} {path}: {response.status} {data.decode().strip()}")
        return data if path.startswith(f"{FIRMWARE}/image") else json.loads(data)

    def used_memory(self):
        """Return the bytes that the running pods use."""
        return sum(pod["containers"][0]["memory_bytes"] for pod in self.running.values())

    def free_memory(self):
        """Return the bytes that the running pods leave free."""
        return max(0, MEMORY - self.used_memory())

    def allocatable_memory(self):
        """Return the bytes to offer to the scheduler, so that each pod is subtracted exactly once."""
        return MEMORY if self.server_subtracts_pods else self.free_memory()

    def register(self):
        """Create the Node, or refresh it if it survived a reboot."""
        # Since its first release, kube32 names its version, and its scheduler subtracts a node's pods.
        self.server_subtracts_pods = "kube32Version" in self.send("GET", "/version")
        labels = {
            "kubernetes.io/hostname": self.name,
            "kubernetes.io/arch": "xtensa",
            "kube32.io/board": "example",
            "node-role.kubernetes.io/worker": "",
        }
        status = {
            "conditions": [{"type": "Ready", "status": "False", "reason": "KubeletNotReady"}],
            "addresses": [{"type": "InternalIP", "address": ADDRESS}],
            "nodeInfo": {"kubeletVersion": "v1.33.0-kube32"},
            "capacity": {"cpu": "2", "memory": str(MEMORY)},
            "allocatable": {"cpu": "2", "memory": str(self.allocatable_memory())},
        }
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": self.name, "labels": labels}, "status": status}
        if self.send("POST", "/api/v1/nodes", node, tolerate=[409]) is None:
            self.send("PATCH", f"/api/v1/nodes/{self.name}", node)
        print(f"registered node {self.name}", flush=True)

    def heartbeat(self):
        """Renew the Lease, and report free memory, firmware and usage."""
        self.last_heartbeat = time.monotonic()
        spec = {"holderIdentity": self.name, "leaseDurationSeconds": 15}
        lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": self.name}, "spec": spec}
        self.send("PUT", f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{self.name}", lease)
        pods = list(self.running.values())
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
        status = {"conditions": [ready], "allocatable": {"memory": str(self.allocatable_memory())}}
        annotations = {f"kube32.io/firmware-{key}": value for key, value in self.firmware.items()}
        if self.server_subtracts_pods:
            annotations["kube32.io/memory-free"] = str(self.free_memory())
        report = {"metadata": {"annotations": annotations}, "status": status}
        node = self.send("PATCH", f"/api/v1/nodes/{self.name}", report, tolerate=[404])
        if node is None:
            self.is_registered = False
            raise HTTPException(f"404: the server does not know node {self.name}")
        self.target = node["metadata"]["annotations"].get("kube32.io/firmware")
        self.firmware["state"] = "Confirmed"  # The image has reached the server, so it works.
        if self.firmware["failed"] != self.target:
            self.firmware["failed"] = None  # A later rollout may try that image again.
        usage = {"cpu_nanocores": 50_000_000 * (len(pods) + 1), "memory_bytes": self.used_memory()}
        sample = {"node": self.name, "window_ms": 5000, "usage": usage, "pods": pods}
        self.send("POST", f"/apis/metrics.k8s.io/v1beta1/nodes/{self.name}", sample)

    def sync(self):
        """Start the pods that are bound to this node, report those that have ended, and finish deletions."""
        running = {}
        next_heartbeat = time.monotonic() + SECONDS_PER_HEARTBEAT
        pods = self.send("GET", f"/api/v1/pods?fieldSelector=spec.nodeName%3D{self.name}&inlineImages=omit")
        for pod in pods["items"]:
            if time.monotonic() >= next_heartbeat:  # On a slow network, starting a few pods can outlast the Lease.
                next_heartbeat = time.monotonic() + SECONDS_PER_HEARTBEAT
                self.running.update(running)
                self.heartbeat()
            metadata, phase = pod["metadata"], pod["status"]["phase"]
            path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
            if "deletionTimestamp" in metadata:
                self.send("DELETE", f"{path}?gracePeriodSeconds=0", tolerate=[404])
            elif phase == "Running" and metadata["uid"] in self.running:
                exit_code = self.get_exit_code(pod)
                if exit_code is None:
                    running[metadata["uid"]] = self.running[metadata["uid"]]
                else:
                    self.finish(path, pod, exit_code)
            elif phase not in ("Succeeded", "Failed"):  # An evicted pod returns as Pending, with the same UID.
                running[metadata["uid"]] = self.start(path, metadata, pod["spec"]["containers"][0])
        self.running = running
        self.update_firmware()

    def update_firmware(self):
        """Install the image that a rollout has assigned to this node. The next heartbeat reports the result."""
        target, self.target = self.target, None  # If a request fails, send a heartbeat before trying again.
        if target in (None, self.firmware["sha256"], self.firmware["failed"]):
            return
        staged = self.send("GET", FIRMWARE)["status"]
        if (staged["phase"], staged["sha256"]) != ("Staged", target):
            return
        digest = hashlib.sha256()
        for offset in range(0, staged["size"], BYTES_PER_RANGE):
            data = self.send("GET", f"{FIRMWARE}/image?sha256={target}&offset={offset}&length={BYTES_PER_RANGE}")
            digest.update(data)  # A real board also writes it to its spare slot, and finally reboots into that.
            if time.monotonic() >= self.last_heartbeat + SECONDS_PER_HEARTBEAT:  # A download can outlast the Lease.
                self.heartbeat()
        if digest.hexdigest() == target:
            self.firmware.update(sha256=target, version=staged["version"], state="Verifying")
        else:
            self.firmware["failed"] = target

    def start(self, path, metadata, container):
        """Report a pod's log, event and status, and return its usage."""
        name, pod = container["name"], {"namespace": metadata["namespace"], "name": metadata["name"]}
        self.sequence += 1
        line = {"epoch": self.epoch, "seq": self.sequence, "t": 0, "u": 0, "r": 0, "m": f"hello from {self.name}"}
        self.send("POST", f"{path}/log", line, tolerate=[404])
        event = {
            "involvedObject": {"apiVersion": "v1", "kind": "Pod", "uid": metadata["uid"], **pod},
            "reason": "Started",
            "message": f"Started container {name}",
            "source": {"component": "kubelet", "host": self.name},
        }
        self.send("POST", f"/api/v1/namespaces/{pod['namespace']}/events", event, tolerate=[403, 404])
        status = {
            "phase": "Running",
            "podIP": ADDRESS,
            "hostIP": ADDRESS,
            "conditions": [{"type": kind, "status": "True"} for kind in ("PodScheduled", "ContainersReady", "Ready")],
            "containerStatuses": [{"name": name, "image": container["image"], "ready": True, "state": {"running": {}}}],
        }
        self.send("PATCH", f"{path}/status", {"status": status}, tolerate=[404])
        print(f"started pod {pod['namespace']}/{pod['name']}", flush=True)
        usage = {"name": name, "cpu_nanocores": 50_000_000, "memory_bytes": requested_memory(container)}
        # An autoscaler uses a reading only if these match the pod. This board reports no restarts.
        return {**pod, "uid": metadata["uid"], "restartCount": 0, "containers": [usage]}

    def get_exit_code(self, pod):
        """Return None while a pod's program runs, and then 0 if it has succeeded or another number if it has failed.

        Ask your own code here. In this example, a pod that is meant to end, such as a Job's, succeeds at once.
        """
        return None if pod["spec"].get("restartPolicy", "Always") == "Always" else 0

    def finish(self, path, pod, exit_code):
        """Report that a pod has succeeded or failed, unless its restartPolicy tells the next sync to start it again."""
        policy, container = pod["spec"].get("restartPolicy", "Always"), pod["spec"]["containers"][0]
        if policy == "Always" or (policy == "OnFailure" and exit_code != 0):
            return
        state = {"terminated": {"exitCode": exit_code, "reason": "Error" if exit_code else "Completed"}}
        status = {
            "phase": "Failed" if exit_code else "Succeeded",
            "conditions": [{"type": "PodScheduled", "status": "True"}, {"type": "Ready", "status": "False"}],
            "containerStatuses": [{"name": container["name"], "image": container["image"], "state": state}],
        }
        self.send("PATCH", f"{path}/status", {"status": status}, tolerate=[404])

    def run(self, interval):
        """Poll until the process is stopped, and retry after an error.

        Register again only if a heartbeat finds that the Node is gone, because registering reports it as NotReady.
        """
        while True:
            try:
                if not self.is_registered:
                    self.register()
                    self.is_registered = True
                self.poll(interval)
            except (OSError, HTTPException) as error:
                print(f"request to {self.server} failed, retrying: {error}", file=sys.stderr)
                time.sleep(min(interval, 1))

    def poll(self, interval):
        """Sync and send heartbeats until a request fails.

        Heartbeats follow the clock. If they followed a count of syncs, a slow network would let the Lease expire.
        """
        next_heartbeat = time.monotonic()
        while True:
            self.sync()
            if time.monotonic() >= next_heartbeat:
                next_heartbeat = time.monotonic() + SECONDS_PER_HEARTBEAT
                self.heartbeat()
            until_heartbeat = max(0, next_heartbeat - time.monotonic())
            time.sleep(min(interval, until_heartbeat))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", default="http://127.0.0.1:6443", help="URL of the API server")
    parser.add_argument("--name", default="esp32-a1b2c3", help="Name of the node")
    parser.add_argument("--interval", type=float, default=1.0, help="Seconds between pod syncs, at most")
    args = parser.parse_args()
    if args.server.startswith("https:"):
        parser.error("--server must be an http:// URL, because kube32's kubelet does not use TLS")
    with suppress(KeyboardInterrupt):
        Kubelet(args.server.removeprefix("http://").rstrip("/"), args.name).run(args.interval)
