"""Emit and capture events in tests of the event recorder."""

from kube32_sim.apimachinery import errors
from kube32_sim.client import EVENTS
from kube32_sim.client.runtime.controller import Emit

POD = {"kind": "Pod", "apiVersion": "v1", "namespace": "d", "name": "p", "uid": "u", "resourceVersion": "7"}


def emit(message="m", about=POD, reason="Started"):
    return Emit(about, "Normal", reason, message, "kubelet")


class FakeEventClient:
    """Fake client that stores Events. Writes raise `write_error` if it is set."""

    def __init__(self):
        self.events, self.writes, self.write_error = {}, 0, None

    def _write(self):
        self.writes += 1
        if self.write_error is not None:
            raise self.write_error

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

    def message_counts(self):
        return [(event["message"], event["count"]) for event in self.events.values()]
