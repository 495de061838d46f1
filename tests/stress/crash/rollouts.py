"""Keep the controllers of each profile busy, and check that they did everything exactly once.

The user never reuses a name or returns to an earlier image, so a repeated creation is a controller's error.
"""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence

from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32 import FIRMWARE_SHA256, FIRMWARE_STATE, RESTORE_FROM
from kube32_sim.apis.kube32.migration import FINISHED_PHASES
from kube32_sim.apis.kube32.strategy import is_rollout_active
from kube32_sim.client import (
    CHECKPOINTS,
    CLAIMS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    FIRMWARE_ROLLOUTS,
    JOBS,
    NODES,
    PODS,
    REPLICA_SETS,
    SERVICES,
    STATEFUL_SETS,
    VOLUMES,
    Client,
    Resource,
)
from tests.stress.crash.server import Write
from tests.support.firmware import stage_firmware
from tests.support.objects import claim_manifest, pod
from tests.support.scenario import template, workload
from tests.support.waiting import eventually

State = Mapping[Resource, Sequence[JsonObject]]

REPLICAS = 2  # also the number of nodes
MAX_LIVE = 2  # StatefulSets or Devices; older ones are deleted


class Rollouts(ABC):
    """A user who changes workloads through `client`, and records the responses in `acknowledged`."""

    resources: tuple[Resource, ...] = (PODS, DEPLOYMENTS, DAEMONSETS)
    client: Client
    url: str

    def __init__(self) -> None:
        self.acknowledged: list[JsonObject] = []
        self.deleted_uids: set[str] = set()

    async def set_up(self) -> None:
        await self._create(DEPLOYMENTS, workload("web", template("web"), replicas=REPLICAS))
        await self._create(DAEMONSETS, workload("agent", template("agent")))

    @abstractmethod
    async def change(self, number: int) -> None:
        """Make one change. Each call gets a higher number."""

    @abstractmethod
    def check_history(self, history: Sequence[Write]) -> None:
        """Assert that no work was repeated."""

    def find_unfinished(self, state: State) -> Iterator[str]:
        """Describe the work that the controllers have yet to do."""
        for owner in (*state[DEPLOYMENTS], *state[DAEMONSETS], *state.get(STATEFUL_SETS, ())):
            pods = [item for item in state[PODS] if _app(item) == get_name(owner)]
            actual = [(_image(item), _phase(item)) for item in pods]
            if actual != [(_image(owner["spec"]["template"]), "Running")] * REPLICAS:
                yield f"the pods of {get_name(owner)} are {actual}"
        by_uid = {obj["metadata"]["uid"]: obj["metadata"] for objects in state.values() for obj in objects}
        for uid, metadata in by_uid.items():
            orphaned = any(owner["uid"] not in by_uid for owner in metadata.get("ownerReferences", ()))
            if orphaned or "deletionTimestamp" in metadata or uid in self.deleted_uids:
                yield f"{metadata['name']} should be deleted"

    async def _create(self, resource: Resource, obj: JsonObject, namespace: str = "default") -> None:
        self.acknowledged.append(await self.client.create(resource, namespace, obj))

    async def _patch(self, resource: Resource, name: str, patch: JsonObject, subresource: str = "") -> None:
        self.acknowledged.append(await self.client.patch(resource, "default", name, patch, subresource=subresource))

    async def _roll(self, resource: Resource, number: int) -> None:
        for name in map(get_name, (await self.client.list(resource)).items[-1:]):
            await self._patch(resource, name, {"spec": {"template": template(name, f"v{number}")}})

    async def _delete_oldest(self, resource: Resource) -> None:
        for obj in (await self.client.list(resource)).items[:-MAX_LIVE]:
            await self.client.delete(resource, "default", get_name(obj))
            self.deleted_uids.add(obj["metadata"]["uid"])


class UpstreamRollouts(Rollouts):
    """Deployments, DaemonSets, StatefulSets with provisioned volumes, and CronJobs."""

    resources = (*Rollouts.resources, REPLICA_SETS, STATEFUL_SETS, CLAIMS, VOLUMES, CRON_JOBS, JOBS)

    async def change(self, number: int) -> None:
        match number % 5:
            case 0:
                await self._create_stateful_set(f"db{number:04}", "Parallel" if number % 2 else "OrderedReady")
                await self._delete_oldest(STATEFUL_SETS)
            case 1 | 4:
                await self._run_cron_job(f"cron{number:04}")
            case 2:
                await self._roll(DEPLOYMENTS if number % 2 else DAEMONSETS, number)
            case 3:
                await self._roll(STATEFUL_SETS, number)

    async def _create_stateful_set(self, name: str, policy: str) -> None:
        spec = {
            "podManagementPolicy": policy,
            "volumeClaimTemplates": [claim_manifest("data")],
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"},
        }
        await self._create(STATEFUL_SETS, workload(name, template(name), replicas=REPLICAS, **spec))

    async def _run_cron_job(self, name: str) -> None:
        """Create a CronJob that has missed a run. Its Job is deleted when done, so the name cannot prevent a rerun."""
        pods = template(name, annotations={"sim.kube32.io/run-seconds": "0.01"}, restartPolicy="Never")
        spec = {"schedule": "@yearly", "successfulJobsHistoryLimit": 0, "jobTemplate": {"spec": {"template": pods}}}
        await self._create(CRON_JOBS, {"metadata": {"name": name}, "spec": spec})
        await self._patch(CRON_JOBS, name, {"status": {"lastScheduleTime": "2020-01-01T00:00:00Z"}}, "status")

    def find_unfinished(self, state: State) -> Iterator[str]:
        yield from super().find_unfinished(state)
        yield from (f"Job {get_name(job)} remains" for job in state[JOBS])
        for cron_job in state[CRON_JOBS]:
            if set(cron_job["status"]) not in (set(), {"lastScheduleTime", "lastSuccessfulTime"}):
                yield f"{get_name(cron_job)} has the status {cron_job['status']}"
        claims = {
            (get_name(claim), claim["spec"].get("volumeName"), _phase(claim))
            for claim in state[CLAIMS]
            if claim["spec"].get("volumeName")
        }
        volumes = {(volume["spec"]["claimRef"]["name"], get_name(volume), "Bound") for volume in state[VOLUMES]}
        yield from (f"incomplete binding {binding}" for binding in claims ^ volumes)

    def check_history(self, history: Sequence[Write]) -> None:
        pods = _list_created(history, PODS)
        _assert_unique("ordinal", ((get_name(item), _image(item)) for item in pods if _app(item).startswith("db")))
        _assert_unique("claim", map(get_name, _list_created(history, CLAIMS)))
        _assert_unique("volume", (item["spec"]["claimRef"]["name"] for item in _list_created(history, VOLUMES)))
        _assert_unique("CronJob run", map(get_name, _list_created(history, JOBS)))
        _assert_unique("Job pod", (item["metadata"]["generateName"] for item in pods if _app(item).startswith("cron")))
        _assert_unique(
            "ReplicaSet", (_image(item["spec"]["template"]) for item in _list_created(history, REPLICA_SETS))
        )


class Kube32Rollouts(Rollouts):
    """Deployments, DaemonSets, Devices, FirmwareRollouts, and Checkpoints that move pods."""

    resources = (*Rollouts.resources, DEVICES, SERVICES, CHECKPOINTS, FIRMWARE_ROLLOUTS, NODES)
    MOVED_PODS = ("moved-0", "moved-1", "moved-2")

    async def set_up(self) -> None:
        await super().set_up()
        for name in self.MOVED_PODS:
            await self._create(PODS, pod(name))
        # Only a running pod can be moved, and crashes could keep the boards from ever starting one in time.
        await eventually(self._are_pods_running, "all pods run")
        # This takes several requests, so on a slow machine a crash can interrupt every later attempt.
        await self._roll_out_firmware("first", "v0")

    async def _are_pods_running(self) -> bool:
        return all(_phase(item) == "Running" for item in (await self.client.list(PODS)).items)

    async def _roll_out_firmware(self, name: str, version: str) -> None:
        digest = await stage_firmware(self.url, version)
        await self._create(FIRMWARE_ROLLOUTS, {"metadata": {"name": name}, "spec": {"sha256": digest}}, "")

    async def change(self, number: int) -> None:
        metadata = {"name": f"n{number:04}"}
        match number % 5:
            case 0:
                spec = {"driver": "chip-temp", "nodeName": "esp32-node-01", "activation": "Always"}
                await self._create(DEVICES, {"metadata": metadata, "spec": spec})
                await self._delete_oldest(DEVICES)
            case 1 | 4:
                spec = {"podName": self.MOVED_PODS[number % len(self.MOVED_PODS)], "action": "Move"}
                await self._create(CHECKPOINTS, {"metadata": metadata, "spec": spec})
            case 2:
                await self._roll(DEPLOYMENTS if number % 2 else DAEMONSETS, number)
            case 3 if not any(map(is_rollout_active, (await self.client.list(FIRMWARE_ROLLOUTS)).items)):
                await self._roll_out_firmware(metadata["name"], f"v{number}")

    def find_unfinished(self, state: State) -> Iterator[str]:
        yield from super().find_unfinished(state)
        # A Checkpoint fails if its pod is not running at that moment.
        phases = {
            PODS: ["Running"],
            DEVICES: ["Running"],
            FIRMWARE_ROLLOUTS: ["Complete"],
            CHECKPOINTS: FINISHED_PHASES,
        }
        for resource, final in phases.items():
            yield from (f"{get_name(obj)}: {obj['status']}" for obj in state[resource] if _phase(obj) not in final)
        settled = {get_name(item) for item in state[PODS] if RESTORE_FROM not in get_annotations(item)}
        yield from (f"{name} is missing or marked as moving" for name in self.MOVED_PODS if name not in settled)

    def check_history(self, history: Sequence[Write]) -> None:
        pods = _list_created(history, PODS)
        _assert_unique("driver", (name for name in map(get_name, pods) if name.endswith("-driver")))
        _assert_unique("Service", map(get_name, _list_created(history, SERVICES)))
        moves = [name for item in pods if (name := get_annotations(item).get(RESTORE_FROM))]
        _assert_unique("move", moves)
        checkpoints = (write.object for write in history if write.resource == CHECKPOINTS)
        assert {get_name(item) for item in checkpoints if _phase(item) == "Completed"} == set(moves)
        installs, unconfirmed = [], set()
        for node in (write.object for write in history if write.resource == NODES):
            if get_annotations(node)[FIRMWARE_STATE] == "Confirmed":
                unconfirmed.discard(get_name(node))
            elif get_name(node) not in unconfirmed:
                assert not unconfirmed, "two boards were updated at once"
                unconfirmed.add(get_name(node))
                installs.append((get_name(node), get_annotations(node)[FIRMWARE_SHA256]))
        _assert_unique("firmware installation", installs)


ROLLOUTS = {"kube32": Kube32Rollouts, "kubernetes": UpstreamRollouts}


def _assert_unique(subject: str, keys: Iterable[Hashable]) -> None:
    counts = Counter(keys)
    assert counts, f"the test produced no {subject}"
    assert max(counts.values()) == 1, f"duplicate {subject}: {counts.most_common(1)}"


def _list_created(history: Sequence[Write], resource: Resource) -> list[JsonObject]:
    return [write.object for write in history if (write.type, write.resource) == ("ADDED", resource)]


def _app(obj: JsonObject) -> str:
    return obj["metadata"].get("labels", {}).get("app", "")


def _image(pod_or_template: JsonObject) -> str:
    return pod_or_template["spec"]["containers"][0]["image"]


def _phase(obj: JsonObject) -> str:
    return obj["status"].get("phase", "")
