"""An operator that runs as a local program. Its argument names the bugs to plant, separated by `+`.

For each ConfigMap with the label `task`, it creates a Secret, counts the task, runs a pod and records the result. It
also writes timestamps, random names and a retry count, which must not cause findings. It uses only the standard library
so that it starts quickly.
"""

from __future__ import annotations

import http.client
import json
import os
import queue
import ssl
import sys
import threading
import time  # noqa: TID251  # Like the program that it stands for, this sleeps in real time.
from contextlib import suppress
from typing import Any

JsonObject = dict[str, Any]
TASKS = "configmaps?labelSelector=task"
PODS = "pods?labelSelector=task"


class Operator:
    def __init__(self, bugs: list[str]) -> None:
        with open(os.environ["KUBECONFIG"], encoding="utf-8") as file:
            self.config = json.load(file)
        self.bugs = bugs
        self.retries = 0
        self.events: queue.Queue[JsonObject] = queue.Queue()
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE

    def open(self, method: str, path: str, body: object = None) -> http.client.HTTPResponse:
        """Send a request, and raise OSError if it fails for any reason but a missing object."""
        address = self.config["clusters"][0]["cluster"]["server"].removeprefix("https://")
        headers = {
            "Authorization": "Bearer " + self.config["users"][0]["user"]["token"],
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
        }
        connection = http.client.HTTPSConnection(address, context=self.context)
        connection.request(method, f"/api/v1/namespaces/default/{path}", json.dumps(body) if body else None, headers)
        response = connection.getresponse()
        if response.status > 404:
            raise OSError(response.status)
        return response

    def send(self, method: str, path: str, body: object = None) -> Any:
        return json.load(self.open(method, path, body))

    def watch(self, path: str) -> None:
        while True:
            with suppress(OSError, http.client.HTTPException):
                version = self.send("GET", path)["metadata"]["resourceVersion"]
                self.events.put({"type": "LISTED"})
                response = self.open("GET", f"{path}&watch=1&resourceVersion={version}")
                print("watching", flush=True)
                for line in response:
                    self.events.put(json.loads(line))
            time.sleep(0.2)

    def run(self) -> None:
        for path in (TASKS, PODS):
            threading.Thread(target=self.watch, args=(path,), daemon=True).start()
        while True:
            event = self.events.get()
            try:
                tasks = self.send("GET", TASKS)["items"]
                for task in tasks:
                    self.reconcile(task["metadata"]["name"], task.get("data", {}))
                if event["type"] == "DELETED" or (event["type"] == "LISTED" and "misses-deletions" not in self.bugs):
                    self.delete_orphans({task["metadata"]["name"] for task in tasks})
            except (OSError, http.client.HTTPException) as error:
                print(f"ERROR will retry after {error!r}", flush=True)
                self.retries += 1
                time.sleep(0.2)
                self.events.put(event)

    def delete_orphans(self, names: set[str]) -> None:
        for secret in self.send("GET", "secrets")["items"]:
            if secret["metadata"]["name"] not in names:
                self.send("DELETE", f"secrets/{secret['metadata']['name']}")

    def update(self, name: str, **data: str) -> None:
        data |= {"updated": time.strftime("%Y-%m-%dT%H:%M:%SZ"), "retries": str(self.retries)}
        self.send("PATCH", f"configmaps/{name}", {"data": data})

    def reconcile(self, name: str, data: JsonObject) -> None:
        if "phase" not in data:
            self.start(name, data)
        elif data["phase"] == "Running":
            self.follow(name, data)

    def start(self, name: str, data: JsonObject) -> None:
        if "count" not in data or "counts-twice" in self.bugs:
            self.update(name, count=str(int(data.get("count", 0)) + 1))
        with suppress(*([OSError] if "drops-update" in self.bugs else [])):
            self.update(name, accepted="yes")
        if self.send("GET", f"secrets/{name}").get("code") == 404:
            self.send("POST", "secrets", {"metadata": {"name": name}})
        pod = next(iter(self.send("GET", f"{PODS}={name}")["items"]), None)
        if pod is None:
            container = {
                "name": "main",
                "image": "busybox",
                "command": ["sh", "-c", "trap 'exit 1' TERM; sleep 2 & wait"],
            }
            metadata = {"name": f"{name}-{os.urandom(4).hex()}", "labels": {"task": name}}
            spec = {"restartPolicy": "Never", "containers": [container]}
            pod = self.send("POST", "pods", {"metadata": metadata, "spec": spec})
        self.update(name, phase="Running", pod=pod["metadata"]["name"])

    def follow(self, name: str, data: JsonObject) -> None:
        pod = self.send("GET", f"pods/{data['pod']}")
        if pod.get("code") == 404 or "deletionTimestamp" in pod["metadata"]:
            if "stays-running" not in self.bugs:
                self.update(name, phase="Failed")
            elif "checked" not in data:
                self.update(name, checked="yes")
        elif pod["status"]["phase"] in ("Succeeded", "Failed"):
            self.update(name, phase="Succeeded" if "takes-failure-for-success" in self.bugs else pod["status"]["phase"])


if __name__ == "__main__":
    Operator(sys.argv[1].split("+")).run()
