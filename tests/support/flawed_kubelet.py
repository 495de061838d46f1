"""A kubelet script that is correct unless it is given a flaw. Run it as `python -I FILE URL [FLAW]`.

Its style differs from the examples' on purpose. It has its own node name, 32Ki of memory and a 20-second Lease, which
it renews with PATCH. It watches its pods, replaces their status with PUT, and reports free memory as newer firmware
does. A test that calls `sync` makes it poll instead.
"""

import hashlib
import json
import sys
import threading
import time
from contextlib import suppress
from datetime import UTC, datetime
from http.client import HTTPConnection, HTTPException

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PODS = "/api/v1/pods?fieldSelector=spec.nodeName%3Dshelf"
READY = [{"type": "Ready", "status": "True"}]
BUFFER_SIZES = {f"reads-{size}-kib": size * 1024 for size in (1, 2, 3, 4, 8)}
STATUS_FLAWS = {
    "no-ip": {"podIP": ""},
    "no-container-status": {"containerStatuses": []},
    "lowercase-true": {"conditions": [{"type": "Ready", "status": "true"}]},
}


class Kubelet:
    def __init__(self, url, flaw=""):
        self.address = url.removeprefix("http://")
        self.flaw = flaw
        self.memory = 32  # Ki
        self.running = set()
        self.ever_started = set()
        self.firmware = {"sha256": "0" * 64, "state": "Confirmed"}
        self.image = (None, b"")  # the digest and the bytes of the download in progress

    def send(self, method, path, body=None, tolerate=()):
        waits_forever = self.flaw == "no-timeout" or "watch" in path
        connection = HTTPConnection(self.address, timeout=None if waits_forever else 5)
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        connection.request(
            method, path, body and json.dumps(body), {"Content-Type": content_type, "Connection": "close"}
        )
        response = connection.getresponse()
        if response.status >= 300 and response.status not in tolerate:
            raise HTTPException(response.status)
        return response

    def register(self):
        labels = {} if self.flaw == "no-hostname" else {"kubernetes.io/hostname": "shelf"}
        status = {"conditions": READY, "allocatable": {"memory": f"{self.memory}Ki"}}
        node = {"metadata": {"name": "shelf", "labels": labels | {"kube32.io/board": "tiny"}}, "status": status}
        if self.flaw == "runs-as":
            node["metadata"]["annotations"] = {"sim.kube32.io/runs-as": "{}"}
        if self.send("POST", "/api/v1/nodes", node, tolerate=[409]).status == 409 and self.flaw == "exits-on-409":
            sys.exit("the node exists")
        lease = {"metadata": {"name": "shelf"}, "spec": {"leaseDurationSeconds": 20}}
        self.send("POST", LEASES, lease, tolerate=[409])

    def heartbeat(self):
        now = datetime(2020, 1, 1, tzinfo=UTC) if self.flaw == "constant-time" else datetime.now(UTC)
        renewal = {"spec": {"renewTime": f"{now:%Y-%m-%dT%H:%M:%S.%fZ}"}}
        if self.send("PATCH", f"{LEASES}/shelf", renewal, tolerate=[404]).status == 404 and self.flaw != "ignores-404":
            self.register()
        pods = {"constant-memory": (), "leaks-memory": self.ever_started}.get(self.flaw, self.running)
        metadata = {"annotations": {"kube32.io/memory-free": f"{self.memory - len(pods)}Ki"}}
        if self.flaw == "adds-runs-as":
            metadata["annotations"]["sim.kube32.io/runs-as"] = "{}"
        node = json.load(self.send("PATCH", "/api/v1/nodes/shelf", {"metadata": metadata}))
        if self.flaw != "no-firmware":
            self.update_firmware(node["metadata"]["annotations"].get("kube32.io/firmware"))
        if self.flaw != "ready-once":
            self.send("PATCH", "/api/v1/nodes/shelf/status", {"status": {"conditions": READY}})

    def update_firmware(self, target):
        if target not in (None, self.firmware["sha256"], self.firmware.get("failed")) and self.flaw != "ignores-image":
            self.install(target)
        self.report_firmware(self.firmware)

    def report_firmware(self, report):
        annotations = {f"kube32.io/firmware-{key}": value for key, value in report.items()}
        self.send("PATCH", "/api/v1/nodes/shelf", {"metadata": {"annotations": annotations}})

    def install(self, target):
        if self.flaw == "reports-before-checking":
            self.report_firmware({"sha256": target, "state": "Verifying"})
        image = self.download(target)
        if image is None:
            return
        is_intact = hashlib.sha256(image).hexdigest() == target and self.flaw != "rejects-image"
        if is_intact or self.flaw in ("skips-digest", "trusts-one-range", "trusts-server"):
            self.firmware = {"sha256": target, "state": "confirmed" if self.flaw == "never-confirms" else "Confirmed"}
        elif self.flaw == "boots-any-bytes":
            self.firmware["sha256"] = hashlib.sha256(image).hexdigest()
        elif self.flaw != "retries-image":
            self.firmware["failed"] = target

    def download(self, target):
        """Return the image, or None if the next heartbeat is to fetch more of it."""
        if self.flaw == "trusts-server":
            return b""
        path = f"/apis/kube32.io/v1/firmware/image?sha256={target}"
        size = json.load(self.send("GET", "/apis/kube32.io/v1/firmware"))["status"]["size"]
        if self.flaw in ("trusts-one-range", "checks-one-range", "waits-after-one-range"):
            image = self.send("GET", f"{path}&offset=0&length={size}").read()
            return None if self.flaw == "waits-after-one-range" else image
        image = self.image[1] if self.image[0] == target else b""
        while len(image) < size:
            image += self.send("GET", f"{path}&offset={len(image)}&length=32768").read()
            if self.flaw == "downloads-slowly" and len(image) < size:
                self.image = (target, image)
                return None
        return image

    def get_key(self, pod):
        return pod["metadata"]["name" if self.flaw == "remembers-names" else "uid"]

    def handle(self, event_type, pod):
        key, phase = self.get_key(pod), pod["status"]["phase"]
        path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])
        if event_type == "DELETED":
            self.running.discard(key)
        elif "deletionTimestamp" in pod["metadata"]:
            self.running.discard(key)
            if self.flaw == "deletes-slowly":
                time.sleep(0.3)
            if self.flaw != "never-deletes":
                self.send("DELETE", path, {"gracePeriodSeconds": 0}, tolerate=[404])
        elif phase == "Running" and self.flaw != "forgets-at-reboot":
            self.running.add(key)
        elif phase == "Pending" and not (self.flaw in ("starts-once", "remembers-names") and key in self.ever_started):
            self.start(path, pod)
        elif phase == "Succeeded" and self.flaw == "restarts-finished":
            self.send("PATCH", f"{path}/status", {"status": {"phase": "Running"}})
            self.send("PATCH", f"{path}/status", {"status": {"phase": "Succeeded"}})
        elif phase == "Succeeded" and self.flaw == "exits-on-finished":
            sys.exit("unknown phase")
        elif phase == "Succeeded" and self.flaw == "deletes-finished":
            self.send("DELETE", path, {"gracePeriodSeconds": 0}, tolerate=[404])

    def start(self, path, pod):
        if self.flaw == "starts-nothing":
            return
        (container,) = pod["spec"]["containers"]
        if self.flaw == "needs-resources" and "requests" not in container["resources"]:
            sys.exit("KeyError: 'requests'")
        state = {"name": container["name"], "ready": True, "state": {"running": {}}}
        status = {"phase": "Running", "conditions": READY, "podIP": "10.0.0.2", "containerStatuses": [state]}
        status |= STATUS_FLAWS.get(self.flaw, {})
        if pod["spec"]["restartPolicy"] == "Never" and self.flaw != "never-succeeds":
            status = {"phase": "Succeeded"}
        self.send(
            "PUT",
            path if self.flaw == "no-subresource" else f"{path}/status",
            pod | {"status": status},
            tolerate=[404, 409],
        )
        if self.flaw == "has-seven-slots" and len(self.running) == 7:
            self.send("PATCH", "/api/v1/namespaces/kube-system/pods/twin/status", {"status": {"phase": "Failed"}})
        self.ever_started.add(self.get_key(pod))
        if status["phase"] == "Running" or self.flaw == "keeps-finished":
            self.running.add(self.get_key(pod))

    def sync(self):
        """List the pods, as a script that polls does each time."""
        path = PODS.replace("/pods", "/namespaces/default/pods") if self.flaw == "only-default" else PODS
        pods = json.loads(self.send("GET", path).read(BUFFER_SIZES.get(self.flaw)))["items"]
        if self.flaw != "keeps-vanished":
            self.running &= set(map(self.get_key, pods))
        for pod in pods[:1] if self.flaw == "first-pod-only" else pods:
            self.handle("MODIFIED", pod)

    def watch(self):
        while True:
            with suppress(OSError, HTTPException):
                self.sync()
                for event in map(json.loads, self.send("GET", f"{PODS}&watch=true")):
                    self.handle(event["type"], event["object"])
            if self.flaw == "watches-once":
                return
            time.sleep(1)

    def run(self):
        while True:
            with suppress(OSError):
                self.register()
                break
        threading.Thread(target=self.watch, daemon=True).start()
        while True:
            try:
                self.heartbeat()
            except (OSError, HTTPException) as error:
                if self.flaw == "exits-on-reset" and isinstance(error, ConnectionError):
                    raise
            time.sleep(1)


if __name__ == "__main__":
    Kubelet(*sys.argv[1:]).run()
