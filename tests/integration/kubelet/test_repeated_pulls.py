"""A long advance leaves out the statuses of repeated failed pulls, unless a client can see them."""

import json
from contextlib import nullcontext
from urllib.request import urlopen

import pytest

from kube32_sim import Cluster

CONTAINERS = [{"name": "bad", "image": "missing:1"}, {"name": "good", "image": "app:1", "command": ["sleep", "4000"]}]
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": CONTAINERS}}


def advance_beside_failing_pod(seconds, *, is_watched):
    """Return the objects at the end, without their versions, and the pod's version."""
    with Cluster(profile="kubernetes", clock="virtual") as kube32:
        kube32.set_behavior(image="missing:1", pull_error="not found")
        kube32.create(POD)
        with urlopen(f"{kube32.url}/api/v1/pods?watch=1") if is_watched else nullcontext():
            kube32.advance(seconds)
            objects = [kube32.get("pod/p"), *kube32.events("pod/p")]
    version = int(objects[0]["metadata"]["resourceVersion"])
    for obj in objects:
        del obj["metadata"]["resourceVersion"]
        obj.get("involvedObject", {}).pop("resourceVersion", None)
    return objects, version


@pytest.mark.parametrize("seconds", [7200, 7400])
def test_unwatched_pod_ends_like_a_watched_one_after_fewer_writes(seconds):
    objects, version = advance_beside_failing_pod(seconds, is_watched=False)
    watched_objects, watched_version = advance_beside_failing_pod(seconds, is_watched=True)
    assert objects == watched_objects
    assert version < watched_version - 20


def test_watch_sees_every_failed_pull():
    with Cluster(profile="kubernetes", clock="virtual") as kube32:
        kube32.set_behavior(image="missing:1", pull_error="not found")
        kube32.create(POD)
        with urlopen(f"{kube32.url}/api/v1/pods?watch=1") as watch:
            kube32.advance("1h")
            (event,) = (event for event in kube32.events("pod/p") if event["message"] == "Error: ErrImagePull")
            kube32.delete("pod/p", grace_period=0)
            lines = iter(watch.readline, b"")
            failures = 0
            while (change := json.loads(next(lines)))["type"] != "DELETED":
                failures += '"reason": "ErrImagePull"' in json.dumps(change["object"]["status"])
    assert failures >= event["count"] > 10
