"""A leader-elected controller, built on the official client, that runs Deployments for Fleets.

    export KUBECONFIG=~/.kube/kube32-sim
    python examples/operators/fleet/controller.py --identity a --namespace default

Each Fleet owns a ConfigMap that lists its groups and one Deployment per group. The controller writes them with
server-side apply and deletes the Deployments of removed groups.

It needs Kubernetes, or `--profile kubernetes`. On a kube32 board, a Lease is no lock, so every replica could lead.
"""

from __future__ import annotations

import argparse
import logging
import os
import queue
import threading
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any

from kubernetes import client, config
from kubernetes.informer import ADDED, DELETED, MODIFIED, SharedInformer
from kubernetes.leaderelection import electionconfig, leaderelection
from kubernetes.leaderelection.resourcelock.leaselock import LeaseLock

GROUP, VERSION, PLURAL = "example.com", "v1", "fleets"
MANAGER = "fleet-controller"
LABEL = "example.com/fleet"
LEASE_SECONDS, RENEW_SECONDS, RETRY_SECONDS = 4, 3, 1
"""Shorter than the usual 15, 10 and 2 for a quick failover. The leader must not stall for a whole lease duration."""

log = logging.getLogger(MANAGER)


class Controller:
    """A level-triggered controller: events only enqueue a Fleet, and the state comes from the informer caches."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.custom, self.apps, self.core = client.CustomObjectsApi(), client.AppsV1Api(), client.CoreV1Api()
        self.fleets = SharedInformer(self._list_fleets)
        self.deployments = SharedInformer(self.apps.list_namespaced_deployment, namespace, label_selector=LABEL)
        self.work_queue: queue.SimpleQueue[str] = queue.SimpleQueue()

    def _list_fleets(self, **options: Any) -> Any:
        """List or watch Fleets, returning the shape that an informer expects from a typed client."""
        options.setdefault("_preload_content", True)
        response = self.custom.list_namespaced_custom_object(GROUP, VERSION, self.namespace, PLURAL, **options)
        if not isinstance(response, dict):
            return response  # a watch stream
        metadata = SimpleNamespace(resource_version=response["metadata"]["resourceVersion"])
        return SimpleNamespace(items=response["items"], metadata=metadata)

    def run(self) -> None:
        """Reconcile Fleets until the process exits."""
        for kind in (ADDED, MODIFIED, DELETED):
            self.fleets.add_event_handler(kind, lambda fleet: self.work_queue.put(fleet["metadata"]["name"]))
            self.deployments.add_event_handler(kind, lambda child: self.work_queue.put(child.metadata.labels[LABEL]))
        self.fleets.start()
        self.deployments.start()
        while True:
            name = self.work_queue.get()
            try:
                self.reconcile(name)
            except client.ApiException as error:
                log.warning("%s: %s", name, error.body or error)
                threading.Timer(RETRY_SECONDS, self.work_queue.put, [name]).start()

    def reconcile(self, name: str) -> None:
        fleet = self.fleets.cache.get_by_key(f"{self.namespace}/{name}")
        if fleet is None or fleet["metadata"].get("deletionTimestamp"):
            return  # the garbage collector deletes its dependents
        desired = {f"{name}-{group['board']}": group for group in fleet["spec"]["groups"]}
        self._apply(self.core.patch_namespaced_config_map, build_config_map(fleet))
        for group in desired.values():
            self._apply(self.apps.patch_namespaced_deployment, build_deployment(fleet, group))
        ready = 0
        for child in self.deployments.cache.list():
            if child.metadata.labels[LABEL] != name:
                continue
            if child.metadata.name in desired:
                ready += child.status.ready_replicas or 0
            elif child.metadata.deletion_timestamp is None:
                self.apps.delete_namespaced_deployment(child.metadata.name, self.namespace)
        self._update_status(fleet, ready)

    def _apply(self, patch: Any, body: Mapping[str, Any]) -> None:
        options = {"field_manager": MANAGER, "force": True, "_content_type": "application/apply-patch+yaml"}
        patch(body["metadata"]["name"], self.namespace, body, **options)

    def _update_status(self, fleet: Mapping[str, Any], ready: int) -> None:
        status = {"ready": ready, "observedGeneration": fleet["metadata"]["generation"]}
        if fleet.get("status") != status:
            name, body = fleet["metadata"]["name"], {"status": status}
            self.custom.patch_namespaced_custom_object_status(GROUP, VERSION, self.namespace, PLURAL, name, body)


def owned_metadata(fleet: Mapping[str, Any], name: str) -> dict[str, Any]:
    """Build the metadata of an object that the Fleet owns."""
    owner = {
        "apiVersion": f"{GROUP}/{VERSION}",
        "kind": "Fleet",
        "name": fleet["metadata"]["name"],
        "uid": fleet["metadata"]["uid"],
        "controller": True,
        "blockOwnerDeletion": True,
    }
    return {"name": name, "labels": {LABEL: fleet["metadata"]["name"]}, "ownerReferences": [owner]}


def build_config_map(fleet: Mapping[str, Any]) -> dict[str, Any]:
    data = {group["board"]: str(group["replicas"]) for group in fleet["spec"]["groups"]}
    metadata = owned_metadata(fleet, f"{fleet['metadata']['name']}-groups")
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}


def build_deployment(fleet: Mapping[str, Any], group: Mapping[str, Any]) -> dict[str, Any]:
    name = f"{fleet['metadata']['name']}-{group['board']}"
    labels = {"app": name}
    pod = {
        "nodeSelector": {"kube32.io/board": group["board"]},
        "containers": [{"name": "program", "image": fleet["spec"]["image"]}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": owned_metadata(fleet, name),
        "spec": {
            "replicas": group["replicas"],
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--identity", required=True, help="name of this replica")
    parser.add_argument("--namespace", default="default")
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    config.load_kube_config()
    # Delete this check to run against a real cluster.
    if all(group.name != "sim.kube32.io" for group in client.ApisApi().get_api_versions().groups):
        raise SystemExit("refusing a server that is not kube32-sim; set KUBECONFIG=~/.kube/kube32-sim")

    def lead() -> None:
        log.info("%s leads", options.identity)
        Controller(options.namespace).run()

    election = electionconfig.Config(
        LeaseLock(MANAGER, options.namespace, options.identity),
        lease_duration=LEASE_SECONDS,
        renew_deadline=RENEW_SECONDS,
        retry_period=RETRY_SECONDS,
        onstarted_leading=lead,
        onstopped_leading=lambda: os._exit(1),  # a former leader must stop writing
    )
    leaderelection.LeaderElection(election).run()


if __name__ == "__main__":
    main()
