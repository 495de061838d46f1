"""Write the stores and the snapshot that `tests/integration/storage/test_released_stores.py` opens.

Run this file with a released version on the path, as `docs/contributing/maintenance.md` shows. It imports that
version's `kube32_sim` and `tests`, and puts the version into the names of the files. With `--firmware-0.2`, which needs
4.0.0 or later, it writes only a store of that firmware.
"""

import argparse
import asyncio
import gzip
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import kube32_sim
from kube32_sim.apis.core.service_account_tokens import generate_key_pem
from kube32_sim.testing import Kube32
from tests.support.etcd import running_etcd
from tests.support.firmware import stage_firmware
from tests.support.programs import ETCD

CLONE = Path(__file__).resolve().parents[1]
FIXTURES = CLONE / "tests/integration/storage"

FLEET = """
apiVersion: v1
kind: Node
metadata:
  name: gateway
  labels: {node-role.kubernetes.io/control-plane: ""}
  annotations: {sim.kube32.io/runs-as: generic}
---
apiVersion: v1
kind: Node
metadata:
  name: bay-1
  labels: {zone: north, i2c.kube32.io/0x77: bus-0}
  annotations: {sim.kube32.io/runs-as: esp32-s3}
"""
OBJECTS = """
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {city: Zürich, enabled: "on", limit: "1e3", script: "one\\n\\ntwo\\n\\n"}
---
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {user: ann}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: "wasm://embedded/echo", resources: {limits: {memory: 8Ki}}}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
WIDGET = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: sample}, spec: {size: 3}}"

# No board of the fleet has the room for these claims, which version 4.0.0 did not check.
WIRED_OBJECTS = """
apiVersion: v1
kind: Pod
metadata: {name: led}
spec:
  nodeSelector: {kubernetes.io/hostname: bay-1}
  containers: [{name: led, image: "wasm://embedded/echo", resources: {limits: {memory: 12Ki, esp32.io/gpio-4: "1"}}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: wasm://embedded/echo
        resources: {limits: {memory: 12Ki}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""


def populate(cluster: Kube32) -> None:
    cluster.apply(OBJECTS)
    cluster.wait_for("crd/widgets.example.com", "condition=Established")
    cluster.apply(WIDGET)
    cluster.wait_for("deployment/web", lambda deployment: deployment["status"].get("availableReplicas") == 2)
    if cluster.options.clock == "virtual":
        cluster.advance(30)  # Boards report their free memory only with their next heartbeat.


def save(file: Path, name: str) -> None:
    content = file.read_bytes()
    if b"PRIVATE KEY" in content:
        raise SystemExit(f"{name} would contain a private key")
    target = FIXTURES / f"{name}-{kube32_sim.__version__}{file.suffix}.gz"
    target.write_bytes(gzip.compress(content, mtime=0))
    print(target)


def write_signing_key(directory: Path) -> Path:
    """Write a key for ServiceAccount tokens. Without one, a cluster would keep a private key in its store."""
    file = directory / "key.pem"
    file.write_bytes(generate_key_pem())
    return file


def record_store(directory: Path, **options: Any) -> None:
    with kube32_sim.Cluster(service_account_signing_key_file=write_signing_key(directory), **options) as cluster:
        populate(cluster)


def record_sqlite(directory: Path, name: str, **options: Any) -> None:
    file = directory / f"{name}.sqlite"
    record_store(directory, clock="virtual", store=f"sqlite:{file}", **options)
    save(file, name)


def record_firmware_0_2(directory: Path) -> None:
    """Write a store with a pin in use, a claim in use, a kept claim, and a firmware update under way."""
    file = directory / "release.sqlite"
    with kube32_sim.Cluster(
        firmware="0.2",
        nodes=directory / "fleet.yaml",
        clock="virtual",
        store=f"sqlite:{file}",
        service_account_signing_key_file=write_signing_key(directory),
    ) as cluster:
        cluster.apply(WIRED_OBJECTS)
        cluster.wait_for("statefulset/db", "rollout")
        cluster.patch("statefulset/db", {"spec": {"replicas": 1}})
        cluster.wait_for("pod/db-1", "delete")
        digest = asyncio.run(stage_firmware(cluster.url, "v2.0.0"))
        rollout = {"apiVersion": "kube32.io/v1", "kind": "FirmwareRollout", "metadata": {"name": "v2"}}
        cluster.create(rollout | {"spec": {"sha256": digest}})
        cluster.advance(3)
    save(file, "release")


def record_etcd(directory: Path) -> None:
    file = directory / "etcd.backup"
    with running_etcd(directory) as etcd:
        record_store(directory, clock="real", store=etcd.url)
        etcdctl = Path(ETCD.path()).with_name("etcdctl")
        subprocess.run([etcdctl, f"--endpoints=127.0.0.1:{etcd.port}", "snapshot", "save", file], check=True)
    save(file, "etcd")


def record_yaml_snapshot(directory: Path) -> None:
    file = directory / "snapshot.yaml"
    with kube32_sim.Cluster(clock="virtual") as cluster:
        populate(cluster)
        command = [sys.executable, "-P", "-m", "kube32_sim", "snapshot", "save", str(file), "--server", cluster.url]
        subprocess.run(command, check=True)
    save(file, "snapshot")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--firmware-0.2", dest="is_release", action="store_true")
    arguments = parser.parse_args()
    if Path(kube32_sim.__file__).resolve().is_relative_to(CLONE):
        raise SystemExit("set PYTHONPATH to a checkout of a released version, outside this clone")
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "fleet.yaml").write_text(FLEET)
        if arguments.is_release:
            record_firmware_0_2(directory)
            return
        record_sqlite(directory, "fleet", nodes=directory / "fleet.yaml")
        record_sqlite(directory, "firmware", firmware="0.1")
        record_sqlite(directory, "kestrel", profile="kestrel")
        record_sqlite(directory, "kubernetes", profile="kubernetes")
        record_etcd(directory)
        record_yaml_snapshot(directory)


if __name__ == "__main__":
    main()
