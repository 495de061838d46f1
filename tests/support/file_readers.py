"""List everything that reads a user's file, each with a clean sample."""

import ssl
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.inputs import pem
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.authentication import key_files
from kube32_sim.apiserver.authentication.authenticator import read_tokens
from kube32_sim.apiserver.authentication.client_certificates import configure_tls
from kube32_sim.apiserver.server.tls import load_context_from_files
from kube32_sim.cli.commands.faults import _load_scenario
from kube32_sim.cli.commands.preview import read_operations
from kube32_sim.client.http import _create_ssl_context
from kube32_sim.client.kubeconfig import load_kubeconfig, read_access
from kube32_sim.client.manifests import load_objects, read_manifests
from kube32_sim.cluster.behavior_file import read_behavior_file
from kube32_sim.cluster.fault_file import load_faults
from kube32_sim.cluster.fleet_file import read_fleet
from kube32_sim.cluster.snapshot_file import read_snapshot_file
from kube32_sim.features.preview.source.reading import read_file
from kube32_sim.features.snapshot.reader import read_snapshot
from kube32_sim.kubelet.node_types import load_node_types
from kube32_sim.kubelet.runtime.local.rules import read_rule_file
from kube32_sim.options import BASELINE, ServeOptions, read_board_file
from kube32_sim.storage.etcd.connection import _read_tls_file
from kube32_sim.testing.kind.command import parse_request
from kube32_sim.testing.kind.config import plan_cluster
from tests.support.certificates import certificates_for

Format = Literal["yaml", "json", "toml", "csv", "pem", "token"]


class Reader(NamedTuple):
    """A function that returns what it understood of a file, and the sample that it is given."""

    format: Format
    sample: str
    read: Callable[[Path], object]


CA, CERTIFICATE, KEY = (part.decode() for part in certificates_for("127.0.0.1"))
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  city: Zürich\n  conf: |\n    host=a\n"
NODE = """apiVersion: v1
kind: Node
metadata:
  name: a
  annotations: {sim.kube32.io/runs-as: esp32-c3, city: Zürich}
"""
SNAPSHOT = """{"apiVersion":"sim.kube32.io/v1alpha1","kind":"Snapshot","spec":{"objects":1}}
{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"city":"Zürich"}}
"""
BEHAVIOR = """apiVersion: sim.kube32.io/v1alpha1
kind: ContainerBehavior
metadata: {name: a, annotations: {city: Zürich}}
spec: {}
"""
SCENARIO = "kind: FaultScenario\nspec:\n  seed: 7\n  rules:\n  - {name: a, effect: {status: 503}}\n"
SCHEDULER_CONFIG = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\nparallelism: 2\n"
KUBECONFIG = "current-context: zürich\nclusters:\n- {name: a, cluster: {server: 'http://127.0.0.1:1'}}\n"
KIND_CONFIG = "kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\nname: lab\n"


def write_beside(path: Path, name: str, text: str) -> Path:
    path = path.with_name(name)
    path.write_text(text)
    return path


def read_token_file(path: Path) -> str:
    kubeconfig = f"""
        current-context: a
        clusters: [{{name: a, cluster: {{server: "http://127.0.0.1:1"}}}}]
        users: [{{name: a, user: {{tokenFile: {path.name}}}}}]
        contexts: [{{name: a, context: {{cluster: a, user: a}}}}]
    """
    return read_access([write_beside(path, "kubeconfig", kubeconfig)]).token


def read_certificate_authority(path: Path) -> object:
    kubeconfig = f"""
        current-context: a
        clusters: [{{name: a, cluster: {{server: "https://127.0.0.1:1", certificate-authority: {path.name}}}}}]
        contexts: [{{name: a, context: {{cluster: a}}}}]
    """
    return _create_ssl_context(read_access([write_beside(path, "kubeconfig", kubeconfig)])).get_ca_certs()


def read_client_ca(path: Path) -> object:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    configure_tls(context, path)
    return context.get_ca_certs()


def read_startup_faults(path: Path) -> object:
    registry = SimpleNamespace(clock=RealClock(), table=build_builtin_table())
    return load_faults(ServeOptions(faults=path), registry)._obj["spec"]


def read_snapshot_objects(path: Path) -> object:
    return [manifest.obj for manifest in read_snapshot([str(path)]).parse_manifests()]


READERS = {
    "preview --filename": Reader("yaml", CONFIG_MAP, lambda path: [each.obj for each in read_manifests([str(path)])]),
    "preview --nodes": Reader("yaml", NODE, lambda path: read_file(str(path)).nodes),
    "serve --snapshot": Reader(
        "yaml", NODE, lambda path: [each.obj for each in read_snapshot_file(str(path)).contents.parse_manifests()]
    ),
    "preview --operations": Reader("json", '[\n["add_node", "zürich"]\n]\n', lambda path: read_operations(str(path))),
    "faults set file": Reader("yaml", SCENARIO, lambda path: _load_scenario(str(path))),
    "snapshot load files": Reader("json", SNAPSHOT, read_snapshot_objects),
    "snapshot load, an export": Reader("yaml", CONFIG_MAP, read_snapshot_objects),
    "--kubeconfig": Reader("yaml", KUBECONFIG, load_kubeconfig),
    "a kubeconfig's tokenFile": Reader("token", "secret\n", read_token_file),
    "a kubeconfig's certificates": Reader("pem", CA, read_certificate_authority),
    "--nodes": Reader("yaml", NODE, lambda path: read_fleet(path, load_node_types(None), BASELINE)),
    "--board-file": Reader("toml", '[b]\nmemory = "64Ki"\n', read_board_file),
    "--faults": Reader("yaml", SCENARIO, read_startup_faults),
    "--container-behaviors": Reader("yaml", BEHAVIOR, read_behavior_file),
    "--local-programs": Reader("yaml", "- match: {image: a}\n  command: [echo, Zürich]\n", read_rule_file),
    "--scheduler-config": Reader(
        "yaml", SCHEDULER_CONFIG, lambda path: ServeOptions(scheduler_config=path).scheduler_config.json
    ),
    "--token-file": Reader("csv", 's3cret,zoë,1,"a,b"\nother,bob,2\n', read_tokens),
    "--tls-cert": Reader(
        "pem", CERTIFICATE, lambda path: load_context_from_files(path, write_beside(path, "key", KEY))[1]
    ),
    "--tls-key": Reader(
        "pem", KEY, lambda path: load_context_from_files(write_beside(path, "cert", CERTIFICATE), path)[1]
    ),
    "--client-ca-file": Reader("pem", CA, read_client_ca),
    "--service-account-signing-key-file": Reader("pem", KEY, key_files.read_signing_key),
    "--service-account-key-file": Reader(
        "pem", KEY + CA, lambda path: [key.id for key in key_files.read_verification_keys(path)]
    ),
    "--etcd-cafile": Reader("pem", CA, lambda path: _read_tls_file("", path, pem.load_certificates)),
    "--etcd-certfile": Reader("pem", CERTIFICATE, lambda path: _read_tls_file("", path, pem.load_certificates)),
    "--etcd-keyfile": Reader("pem", KEY, lambda path: _read_tls_file("", path, pem.load_private_key)),
    "kind --config": Reader(
        "yaml", KIND_CONFIG, lambda path: plan_cluster(parse_request(["create", "cluster", "--config", str(path)]))
    ),
    "apply(path)": Reader("yaml", CONFIG_MAP, lambda path: list(load_objects(path, ()))),
}
"""The readers by argument. A command's name is left out if several commands have the argument."""
