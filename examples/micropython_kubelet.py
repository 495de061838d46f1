"""Join a cluster from MicroPython, using only modules that its ESP32 port includes.

Connect the board to your network, then call `Kubelet("192.168.1.20:6443", "desk").run()`. On a computer, run
`micropython micropython_kubelet.py 127.0.0.1:6443 desk`. This is tested on the Unix port, and has not run on hardware.
The script also runs in CPython, so that `kube32.start` can test it on the shared clock.

Each pod is reported as Running and logs one line. Put your own code in `start` and `stop`, and report that a pod has
succeeded or failed in `get_exit_code`.
"""

import gc
import json
import os
import re
import socket
import sys
import time

IS_MICROPYTHON = sys.implementation.name == "micropython"
MEMORY = 256 * 1024  # bytes that this node offers to pods
TIMEOUT = 5  # seconds; a request that hangs must not outlast the Lease
HEARTBEAT_MS = 5000
UNITS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


def read_ticks():
    """Return a count of milliseconds, which only `has_elapsed` can interpret."""
    return time.ticks_ms() if IS_MICROPYTHON else time.monotonic() * 1000


def has_elapsed(milliseconds, since):
    """Return whether so much time has passed. MicroPython's ticks wrap around, so they must not be subtracted."""
    elapsed = time.ticks_diff(read_ticks(), since) if IS_MICROPYTHON else read_ticks() - since
    return elapsed >= milliseconds


def requested_memory(container):
    """Return a container's memory request in bytes, or the 16Ki that the scheduler assumes."""
    text = container.get("resources", {}).get("requests", {}).get("memory", "0")
    match = re.match("([0-9.]*)(.*)", text)
    return int(float(match.group(1) or 0) * UNITS.get(match.group(2), 0)) or 16 * 1024


def read_response(stream):
    """Return the status code and the body of an HTTP response. Raise ValueError if it is cut short.

    kube32 sends a complete list in chunks, even to an HTTP/1.0 client. The module `requests` of MicroPython 1.28 and
    earlier cannot read those, which is why this script does not use it.
    """
    status = int(stream.readline()[9:12])
    is_chunked = False
    while line := stream.readline().strip().lower():
        if line.startswith(b"transfer-encoding:"):
            is_chunked = b"chunked" in line
    if not is_chunked:
        return status, stream.read()  # The body ends when the server closes the connection.
    body = b""
    while size := int(stream.readline().strip(), 16):
        body += stream.read(size)
        stream.readline()
    return status, body


def exchange(connection, request):
    """Send a request and return its response. Only in MicroPython is a socket also a stream."""
    if IS_MICROPYTHON:
        connection.write(request)
        return read_response(connection)
    connection.sendall(request)
    with connection.makefile("rb") as stream:
        return read_response(stream)


class Kubelet:
    """The node agent of one board.

    `server` is HOST:PORT or an http:// URL, and `token` is an optional bearer token. `address` is the board's IP
    address, which its pods share. On a board, pass `network.WLAN().ifconfig()[0]`.
    """

    def __init__(self, server, name, token="", address="192.168.4.2"):
        if server.startswith("https:"):
            raise ValueError("use an http:// URL, because this script, like kube32's kubelet, does not use TLS")
        self.server = server.replace("http://", "").rstrip("/")
        self.host, port = self.server.rsplit(":", 1)
        self.port = int(port)
        self.name = name
        self.token = token
        self.address = address
        self.is_registered = False
        self.server_subtracts_pods = False
        self.epoch = int.from_bytes(os.urandom(3), "big")  # identifies this boot in log uploads
        self.sequence = 0
        self.running = {}  # bytes of memory by pod UID
        self.busy_since = read_ticks()  # when the current sync began or last sent a heartbeat

    def send(self, method, path, body=None, tolerate=()):
        """Send a request, and return the decoded answer to a GET, or else the status code."""
        if IS_MICROPYTHON:
            gc.collect()  # Collecting early keeps the small heap from fragmenting.
        data = json.dumps(body).encode() if body else b""
        head = f"{method} {path} HTTP/1.1\r\nHost: {self.server}\r\nContent-Length: {len(data)}\r\n"
        head += "Content-Type: application/json\r\nUser-Agent: kubelet/v1.33.0\r\nConnection: close\r\n"
        if self.token:
            head += f"Authorization: Bearer {self.token}\r\n"
        family, kind, _, _, address = socket.getaddrinfo(self.host, self.port, socket.AF_INET, socket.SOCK_STREAM)[0]
        connection = socket.socket(family, kind)
        try:
            connection.settimeout(TIMEOUT)
            connection.connect(address)
            status, answer = exchange(connection, head.encode() + b"\r\n" + data)
        finally:
            connection.close()  # A board has only a few sockets.
        if status >= 300 and status not in tolerate:
            raise OSError(f"{method} {path}: {status} {answer.decode()}")
        return json.loads(answer) if method == "GET" else status

    def free_memory(self):
        """Return the bytes that the running pods leave free."""
        return max(0, MEMORY - sum(self.running.values()))

    def allocatable(self):
        """Return what to offer to the scheduler, so that each pod is subtracted exactly once."""
        return {"cpu": "1", "memory": str(MEMORY if self.server_subtracts_pods else self.free_memory())}

    def register(self):
        """Create the Node, or refresh it if it exists."""
        # Since its first release, kube32 names its version, and its scheduler subtracts a node's pods.
        self.server_subtracts_pods = "kube32Version" in self.send("GET", "/version")
        labels = {"kubernetes.io/hostname": self.name, "kubernetes.io/arch": "xtensa", "kube32.io/board": "micropython"}
        status = {"capacity": {"cpu": "1", "memory": str(MEMORY)}, "allocatable": self.allocatable()}
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": self.name, "labels": labels}, "status": status}
        if self.send("POST", "/api/v1/nodes", node, tolerate=[409]) == 409:
            self.send("PATCH", f"/api/v1/nodes/{self.name}", node)
        print("registered node", self.name)

    def heartbeat(self):
        """Renew the Lease, and report that the node is Ready and how much memory is free."""
        # A board does not know the time, so leave out renewTime, which the server then fills in.
        lease = {"metadata": {"name": self.name}, "spec": {"holderIdentity": self.name, "leaseDurationSeconds": 15}}
        self.send("PUT", f"{LEASES}/{self.name}", lease)
        report = {"status": {"conditions": [{"type": "Ready", "status": "True"}], "allocatable": self.allocatable()}}
        if self.server_subtracts_pods:
            report["metadata"] = {"annotations": {"kube32.io/memory-free": str(self.free_memory())}}
        if self.send("PATCH", f"/api/v1/nodes/{self.name}", report, tolerate=[404]) == 404:
            self.is_registered = False
            raise OSError(f"404: the server does not know node {self.name}")

    def stay_ready(self):
        """Send a heartbeat if one is due. Each pod needs a request, so a sync on a slow network can outlast a Lease."""
        if has_elapsed(HEARTBEAT_MS, self.busy_since):
            self.busy_since = read_ticks()
            self.heartbeat()

    def list_pods(self):
        """Yield this node's pods. Ask for one at a time, because a whole list may not fit in the heap."""
        path = f"/api/v1/pods?fieldSelector=spec.nodeName%3D{self.name}&inlineImages=omit&limit=1"
        page = self.send("GET", path)
        yield from page.pop("items")
        while page["metadata"].get("continue"):
            page = self.send("GET", path + "&continue=" + page["metadata"]["continue"])
            yield from page.pop("items")

    def sync(self):
        """Start the pods that are bound to this node, and stop those that have ended, are deleted or have moved."""
        self.busy_since = read_ticks()
        unwanted = set(self.running)
        deleted = []
        for pod in self.list_pods():
            self.stay_ready()
            metadata, phase = pod["metadata"], pod["status"]["phase"]
            path = "/api/v1/namespaces/" + metadata["namespace"] + "/pods/" + metadata["name"]
            if "deletionTimestamp" in metadata:
                deleted.append(path)
            elif phase not in ("Succeeded", "Failed"):
                unwanted.discard(metadata["uid"])
                # An evicted pod returns as Pending, with the same UID, and has to be started again.
                if phase != "Running" and metadata["uid"] in self.running:
                    self.stop(metadata["uid"])
                if metadata["uid"] not in self.running:
                    self.start(path, metadata["uid"], pod["spec"]["containers"][0])
                elif (exit_code := self.get_exit_code(pod)) is not None:
                    self.finish(path, pod, exit_code)
                    self.stop(metadata["uid"])
        for uid in unwanted:
            self.stop(uid)
        for path in deleted:
            self.stay_ready()
            self.send("DELETE", path + "?gracePeriodSeconds=0", tolerate=[404])

    def start(self, path, uid, container):
        """Reserve a pod's memory, and report its log and status."""
        self.running[uid] = requested_memory(container)  # A report can arrive although its response is lost.
        self.sequence += 1
        line = {"epoch": self.epoch, "seq": self.sequence, "m": "hello from " + self.name}
        self.send("POST", path + "/log", line, tolerate=[404])
        state = {"name": container["name"], "image": container["image"], "ready": True, "state": {"running": {}}}
        conditions = [{"type": kind, "status": "True"} for kind in ("PodScheduled", "ContainersReady", "Ready")]
        status = {
            "phase": "Running",
            "podIP": self.address,
            "hostIP": self.address,
            "conditions": conditions,
            "containerStatuses": [state],
        }
        self.send("PATCH", path + "/status", {"status": status}, tolerate=[404])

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

    def stop(self, uid):
        """Release a pod's memory."""
        del self.running[uid]

    def run(self, interval=2):
        """Poll forever. Register again only if a heartbeat finds that the Node is gone."""
        while True:
            try:
                if not self.is_registered:
                    self.register()
                    self.is_registered = True
                self.heartbeat()
                self.sync()
            except (OSError, ValueError, MemoryError) as error:  # A response that is cut short raises ValueError.
                print("retrying after", repr(error))
            time.sleep(interval)


if __name__ == "__main__":
    if len(sys.argv) == 3:
        Kubelet(sys.argv[1], sys.argv[2]).run()
    else:
        print("usage: micropython micropython_kubelet.py HOST:PORT NODE_NAME")
        sys.exit(2)
