"""Emit and capture events in tests of the event recorder."""

from __future__ import annotations

from kube32_sim.apimachinery import errors
from kube32_sim.client import EVENTS
from kube32_sim.client.runtime.controller import Emit

POD = {"kind": "Pod", "apiVersion": "v1", "namespace": "d", "name": "p", "uid": "u", "resourceVersion": "7"}


def emit(message="m", about=POD, reason="Started"):
    return Emit(about, "Normal", reason, message, "kubelet")


class Kept:
    """Keeps created events, applies patches; `refuses` is what the next writes answer."""

    def __init__(self):
        self.events, self.writes, self.refuses = {}, 0, None

    def _write(self):
        self.writes += 1
        if self.refuses is not None:
            raise self.refuses

    async def create(self, resource, namespace, obj):
        assert resource == EVENTS
        self._write()
        assert (namespace, obj["metadata"]["name"]) not in self.events
        self.events[namespace, obj["metadata"]["name"]] = obj

    async def patch(self, resource, namespace, name, patch):
        self._write()
        if (namespace, name) not in self.events:
            raise errors.not_found("", "events", name)
        self.events[namespace, name].update(patch)

    def told(self):
        return [(event["message"], event["count"]) for event in self.events.values()]
