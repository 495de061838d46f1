"""A kubelet script that is correct unless it is given a flaw. Run it as `python -I FILE URL [FLAW]`.

Its style differs from the examples' on purpose. It has its own node name, 8Ki of memory and a 20-second Lease, which it
renews with PATCH. It watches its pods, replaces their status with PUT, and reports free memory as newer firmware does.
"""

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


class Kubelet:
    def __init__(self, url, flaw=""):
        self.address = url.removeprefix("http://")
        self.flaw = flaw
        self.running = set()
        self.ever_started = set()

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
        status = {"conditions": READY, "allocatable": {"memory": "8Ki"}}
        node = {"metadata": {"name": "shelf", "labels": labels | {"kube32.io/board": "tiny"}}, "status": status}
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
        metadata = {"annotations": {"kube32.io/memory-free": f"{8 - 4 * len(pods)}Ki"}}
        self.send("PATCH", "/api/v1/nodes/shelf", {"metadata": metadata})
        if self.flaw != "ready-once":
            self.send("PATCH", "/api/v1/nodes/shelf/status", {"status": {"conditions": READY}})

    def handle(self, event_type, pod):
        uid = pod["metadata"]["uid"]
        path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])
        if event_type == "DELETED":
            self.running.discard(uid)
        elif "deletionTimestamp" in pod["metadata"]:
            self.running.discard(uid)
            if self.flaw != "never-deletes":
                self.send("DELETE", path, {"gracePeriodSeconds": 0}, tolerate=[404])
        elif pod["status"]["phase"] == "Pending" and not (self.flaw == "starts-once" and uid in self.ever_started):
            status = {"phase": "Running", "conditions": READY, "podIP": "" if self.flaw == "no-ip" else "10.0.0.2"}
            if pod["spec"]["restartPolicy"] == "Never" and self.flaw != "never-succeeds":
                status = {"phase": "Succeeded"}
            self.send("PUT", f"{path}/status", pod | {"status": status})
            self.ever_started.add(uid)
            if status["phase"] == "Running":
                self.running.add(uid)

    def watch(self):
        while True:
            with suppress(OSError, HTTPException):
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
