"""Generate random valid objects that exercise every scheduler plugin."""

from collections.abc import Callable, Iterator, Sequence
from itertools import count
from random import Random
from typing import Any

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED

HOSTNAME, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
NAMESPACES = {"one": {"team": "a", "resource.kubernetes.io/admin-access": "true"}, "two": {"team": "b"}, "three": {}}
NODE_NAMES = tuple(f"n{number}" for number in range(7))
NODE_LABELS = {ZONE: ("a", "b", "c"), "rack": ("1", "2", "3", ""), "disk": ("ssd", "hdd")}
POD_LABELS = {"app": ("web", "db", "cache"), "tier": ("front", "back")}
IMAGES = {"web:1": 900_000_000, "db:latest": 2_500_000_000, "host:5000/cache:latest": 120_000_000}
EFFECTS = ("NoSchedule", "NoExecute", "PreferNoSchedule")
OWNERS = (("v1", "ReplicationController"), ("apps/v1", "ReplicaSet"), ("apps/v1", "StatefulSet"))
CLAIMS = 12
STORAGE_API = "storage.k8s.io/v1"
DRIVERS = ("disk.example.com", "ebs.csi.aws.com")
STORAGE_CLASSES = {"local": "kubernetes.io/no-provisioner", "zonal": DRIVERS[0], "migrated": "kubernetes.io/aws-ebs"}


def build(api_version: str, kind: str, name: str, metadata: JsonObject | None = None, **fields: Any) -> JsonObject:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, **(metadata or {})}, **fields}


def namespaces() -> list[JsonObject]:
    return [build("v1", "Namespace", name, {"labels": labels}) for name, labels in NAMESPACES.items()]


class ObjectGenerator(Random):
    """A seeded source of objects. Pod names and start times are unique, so preemption has no ties."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._numbers = count()

    def maybe(self, probability: float, **fields: Any) -> JsonObject:
        """Include each field with the given probability."""
        return {name: value for name, value in fields.items() if self.random() < probability}

    def one_of(self, *values: Any) -> Any:
        return self.choice(values)

    def subset(self, values: Sequence[Any]) -> list[Any]:
        return self.sample(values, self.randint(1, 2))

    def several(self, generate: Callable[[], JsonObject]) -> list[JsonObject]:
        return [generate() for _ in range(self.one_of(1, 1, 2))]

    def labels(self, choices: JsonObject, probability: float = 0.85) -> JsonObject:
        return self.maybe(probability, **{key: self.choice(values) for key, values in choices.items()})

    def expression(self, choices: JsonObject) -> JsonObject:
        key, operator = self.choice(list(choices)), self.one_of("In", "In", "NotIn", "Exists", "DoesNotExist")
        return {"key": key, "operator": operator, "values": self.subset(choices[key]) if "In" in operator else []}

    def selector(self, choices: JsonObject) -> JsonObject:
        return self.one_of({"matchLabels": self.labels(choices, 0.7)}, {"matchExpressions": [self.expression(choices)]})

    def start_time(self) -> str:
        return format_rfc3339(1_500_000_000 + self.randrange(1000) * 100_000 + next(self._numbers))

    def related_objects(self) -> Iterator[JsonObject]:
        """Yield Services, controllers, disruption budgets and storage objects."""
        for number, namespace in enumerate(("one", "one", "two")):
            name, metadata = f"s{number}", {"namespace": namespace}
            spec = {"clusterIP": "None", "selector": self.labels(POD_LABELS, 0.6)}
            yield build("v1", "Service", name, metadata, spec=spec)
            disrupted = {f"p{pod}": "2030-01-01T00:00:00Z" for pod in self.sample(range(500), 50)}
            status = {"disruptionsAllowed": self.one_of(0, 0, 1, 2), "disruptedPods": disrupted}
            spec = {"selector": self.selector(POD_LABELS)}
            yield build("policy/v1", "PodDisruptionBudget", name, metadata, spec=spec, status=status)
        for version, kind in OWNERS:
            labels = {"app": self.choice(POD_LABELS["app"])}
            template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
            spec = {"selector": labels if version == "v1" else {"matchLabels": labels}, "template": template}
            yield build(version, kind, "owner", {"namespace": "one"}, spec=spec)
        zones = [{"matchLabelExpressions": [{"key": ZONE, "values": self.subset(NODE_LABELS[ZONE])}]}]
        for name, provisioner in STORAGE_CLASSES.items():
            fields = {"provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer"}
            yield build(STORAGE_API, "StorageClass", name, **fields, **self.maybe(0.6, allowedTopologies=zones))
        for number in range(CLAIMS):
            yield from self._claim_and_volume(number)
        yield from self._csi_objects()

    def _csi_objects(self) -> Iterator[JsonObject]:
        """Yield attachment limits, attachments and storage capacities."""
        for node in NODE_NAMES:
            drivers = [
                {"name": driver, "nodeID": node, **self.maybe(0.7, allocatable={"count": self.randint(0, 2)})}
                for driver in DRIVERS
            ]
            yield build(STORAGE_API, "CSINode", node, spec={"drivers": drivers})
            source = {"persistentVolumeName": f"volume{self.randrange(CLAIMS)}"}
            spec = {"attacher": self.choice(DRIVERS), "nodeName": node, "source": source}
            yield build(STORAGE_API, "VolumeAttachment", node, spec=spec)
        yield build(STORAGE_API, "CSIDriver", DRIVERS[0], spec={"storageCapacity": self.random() < 0.8})
        for number in range(4):
            fields = self.maybe(0.9, nodeTopology=self.selector(NODE_LABELS), capacity=f"{self.randint(1, 4)}Gi")
            fields |= self.maybe(0.3, maximumVolumeSize="1500Mi")
            fields["storageClassName"] = self.one_of("zonal", "zonal", "zonal", "migrated")
            metadata = {"namespace": self.choice(list(NAMESPACES))}
            yield build(STORAGE_API, "CSIStorageCapacity", f"capacity{number}", metadata, **fields)

    def _claim_and_volume(self, number: int) -> Iterator[JsonObject]:
        claim, volume, bound = f"claim{number}", f"volume{number}", self.random() < 0.5
        common = {
            "accessModes": [self.one_of("ReadWriteOnce", "ReadWriteOnce", "ReadWriteOncePod")],
            "storageClassName": self.one_of(*("local", "zonal", "zonal") * 3, "migrated", "missing"),
            **self.maybe(0.1, volumeMode="Block"),
        }
        spec = {**common, "resources": {"requests": {"storage": f"{self.randint(1, 3)}0{number:02}Mi"}}}
        spec |= {"volumeName": volume} if bound else self.maybe(0.2, selector=self.selector(NODE_LABELS))
        annotations = self.maybe(0.95 * bound, **{"pv.kubernetes.io/bind-completed": "yes"})
        annotations |= self.maybe(0.15, **{"volume.kubernetes.io/selected-node": "n1"})
        metadata, lost = {"namespace": "one", "annotations": annotations}, self.maybe(0.04, status={"phase": "Lost"})
        yield build("v1", "PersistentVolumeClaim", claim, metadata, spec=spec, **lost)

        spec = {**common, "capacity": {"storage": f"{self.randint(2, 4)}0{number:02}Mi"}}
        csi = {"csi": {"driver": self.choice(DRIVERS), "volumeHandle": f"vol-{self.randrange(CLAIMS)}"}}
        spec |= self.one_of(csi, csi, {"hostPath": {"path": "/data"}}, {"awsElasticBlockStore": {"volumeID": "vol-1"}})
        spec |= self.maybe(0.7, nodeAffinity={"required": {"nodeSelectorTerms": self.several(self._node_term)}})
        spec |= self.maybe(1 if bound else 0.2, claimRef={"namespace": "one", "name": claim})
        labels = self.labels({ZONE: ("a", "a__b"), "failure-domain.beta.kubernetes.io/zone": ("b__c",)}, 0.2)
        if self.random() < 0.95:
            available = self.maybe(0.9, status={"phase": "Available"})
            yield build("v1", "PersistentVolume", volume, {"labels": labels}, spec=spec, **available)

    def node(self, name: str) -> JsonObject:
        resources = {"pods": self.one_of("4", "110", "110", "110"), "ephemeral-storage": "10Gi"}
        resources |= self.maybe(0.97, cpu=self.one_of("2", "3920m", "8"), memory=self.one_of("4Gi", "7901234Ki", "16G"))
        resources |= self.maybe(0.6, **{"example.com/gpu": "2", "hugepages-2Mi": "128Mi"})
        images = [{"names": [image], "sizeBytes": size} for image, size in self.maybe(0.4, **IMAGES).items()]
        taints = [{"key": key, "value": "x", "effect": self.choice(EFFECTS)} for key in self.subset(("t1", "t2"))]
        spec = self.maybe(0.25, taints=taints) | self.maybe(0.06, unschedulable=True)
        labels = self.labels(NODE_LABELS) | self.labels({HOSTNAME: (name,) * 20 + ("shared",)}, 0.96)
        status = {"capacity": resources, "allocatable": resources, "images": images}
        return build("v1", "Node", name, {"labels": labels}, spec=spec, status=status)

    def bound_pod(self, node: str) -> JsonObject:
        """Generate a pod on a node. It may be finished or in the middle of a resize."""
        pod = self.pod(0.1)
        pod["spec"] |= {"nodeName": node, "priority": self.one_of(-10, 0, 0, 10, 100)}
        status = pod["status"] = {"phase": self.one_of(*["Running"] * 15, "Succeeded"), "startTime": self.start_time()}
        for field, statuses in (("containers", "containerStatuses"), ("initContainers", "initContainerStatuses")):
            if field in pod["spec"] and self.random() < 0.2:
                held = self.maybe(0.8, resources={"requests": self._amounts()}, allocatedResources=self._amounts())
                status[statuses] = [{"name": pod["spec"][field][0]["name"], **held}]
                reason = self.one_of("Infeasible", "Deferred")
                status["conditions"] = [{"type": "PodResizePending", "status": "True", "reason": reason}]
        return pod

    def nominated_pod(self, node: str) -> JsonObject:
        return self.pod(0.3) | {"status": {"nominatedNodeName": node}}

    def pod(self, rate: float = 0.2) -> JsonObject:
        """Generate a pending pod. `rate` is the approximate probability of each constraint."""
        name, (version, kind) = f"p{next(self._numbers)}", self.choice(OWNERS)
        owner = {"apiVersion": version, "kind": kind, "name": "owner", "uid": "1", "controller": self.random() < 0.9}
        metadata = {"namespace": self.one_of(*["one"] * 6, *NAMESPACES), "labels": self.labels(POD_LABELS)}
        spec = {
            "containers": [self._container(f"c{number}") for number in range(self.one_of(1, 1, 2))],
            "priority": self.one_of(0, 10, 100, 1000, 1000),
            "affinity": self._affinity(rate),
            **self.maybe(rate * 1.5, topologySpreadConstraints=self._spread_constraints()),
            **self.maybe(rate / 2, nodeSelector=self.labels(NODE_LABELS, 0.4), preemptionPolicy="Never"),
            **self.maybe(0.4, tolerations=self.several(self._toleration)),
            **self.maybe(0.1, overhead={"cpu": "250m", "memory": "120Mi"}),
            **self.maybe(0.35 if metadata["namespace"] == "one" else 0.02, volumes=self._volumes()),
        }
        if self.random() < 0.2:
            spec["initContainers"] = [self._container(name) | self.maybe(0.5, restartPolicy="Always") for name in "ij"]
        elif len(spec["containers"]) == 1 and self.random() < 0.15:
            spec["containers"][0]["resources"] = {"requests": self.maybe(0.4, cpu="200m", memory="300Mi")}
            spec["resources"] = {self.one_of("requests", "limits"): self.maybe(0.7, cpu="1500m", memory="2Gi")}
        if self.random() < 0.15:
            port = {"containerPort": 80, "hostPort": self.one_of(80, 80, 81), **self.maybe(0.2, protocol="UDP")}
            port |= self.maybe(0.4, hostIP=self.one_of("0.0.0.0", "10.0.0.1", "10.0.0.2"))
            self.choice(spec["containers"] + spec.get("initContainers", []))["ports"] = [port]
        return build("v1", "Pod", name, metadata | self.maybe(0.3, ownerReferences=[owner]), spec=spec)

    def _amounts(self) -> JsonObject:
        cpu, memory = self.one_of("0", "50m", "333m", "500m", "1", "2"), self.one_of("0", "64Mi", "500M", "1Gi", "3Gi")
        return self.maybe(0.75, cpu=cpu, memory=memory)

    def _container(self, name: str) -> JsonObject:
        resources: JsonObject = {"requests": {}, "limits": {}}
        if amounts := self._amounts():
            resources[self.one_of("requests", "requests", "limits")] = amounts
            others = {"example.com/gpu": "1", "hugepages-2Mi": "100Mi", "ephemeral-storage": "6Gi"}
            resources["limits"] |= self.maybe(0.05, **others)
        return {"name": name, "image": self.one_of("web:1", "web", "db", "host:5000/cache"), "resources": resources}

    def _toleration(self) -> JsonObject:
        key = self.one_of("t1", "t2", "node.kubernetes.io/unschedulable")
        exists, equal = {"operator": "Exists", **self.maybe(0.6, key=key)}, {"key": key, "value": self.choice("xxy")}
        return self.one_of(exists, equal) | self.maybe(0.4, effect=self.choice(EFFECTS))

    def _volumes(self) -> list[JsonObject]:
        if self.random() < 0.03:
            spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
            return [{"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": spec}}}]
        if self.random() < 0.35:
            return self._inline_disks()
        names = [f"claim{number}" for number in self.subset(range(CLAIMS))]
        return [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in names]

    def _inline_disks(self) -> list[JsonObject]:
        sources = {
            "awsElasticBlockStore": {"volumeID": self.one_of("vol-1", "vol-2")},
            "gcePersistentDisk": {"pdName": "disk"},
            "iscsi": {"targetPortal": "10.0.0.1", "iqn": "iqn.2001-04.com.example:disk", "lun": self.randint(0, 1)},
            "rbd": {"monitors": self.subset(("a", "b", "c")), "image": "disk"},
        }
        chosen = self.sample(list(sources), 2)
        return [{"name": source.lower(), source: sources[source] | self.maybe(0.5, readOnly=True)} for source in chosen]

    def _affinity(self, rate: float) -> JsonObject:
        def terms(required: Any, field: str, generate: Callable[[], JsonObject]) -> JsonObject:
            preferred = self.several(lambda: {"weight": self.one_of(1, 1, 30, 100), field: generate()})
            return self.maybe(rate * 0.6, **{REQUIRED: required}) | self.maybe(rate, **{PREFERRED: preferred})

        return {
            "nodeAffinity": terms({"nodeSelectorTerms": self.several(self._node_term)}, "preference", self._node_term),
            "podAffinity": terms(self.several(self._pod_term), "podAffinityTerm", self._pod_term),
            "podAntiAffinity": terms(self.several(self._pod_term), "podAffinityTerm", self._pod_term),
        }

    def _node_term(self) -> JsonObject:
        def name() -> JsonObject:
            return {"key": "metadata.name", "operator": self.one_of("In", "NotIn"), "values": [self.choice(NODE_NAMES)]}

        comparison = {"key": "rack", "operator": self.one_of("Gt", "Lt"), "values": ["2"]}
        expressions = self.several(lambda: comparison if self.random() < 0.15 else self.expression(NODE_LABELS))
        return self.maybe(0.85, matchExpressions=expressions) | self.maybe(0.25, matchFields=self.several(name))

    def _pod_selector(self, keys_field: str) -> JsonObject:
        if self.random() < 0.2:
            return {"labelSelector": self.selector({"app": POD_LABELS["app"]}), keys_field: ["tier"]}
        return self.maybe(0.96, labelSelector=self.selector(POD_LABELS))

    def _pod_term(self) -> JsonObject:
        names, selector = self.subset(list(NAMESPACES)), self.selector({"team": ("a", "b")})
        return {
            "topologyKey": self.one_of(HOSTNAME, HOSTNAME, ZONE, "rack"),
            **self._pod_selector(self.one_of("matchLabelKeys", "mismatchLabelKeys")),
            **self.maybe(0.2, namespaces=names, namespaceSelector=selector),
        }

    def _spread_constraints(self) -> list[JsonObject]:
        constraints = []
        for key in self.subset((HOSTNAME, ZONE, "rack")):
            required = {"whenUnsatisfiable": "DoNotSchedule", **self.maybe(0.3, minDomains=self.randint(2, 4))}
            constraints.append(
                {"topologyKey": key, "maxSkew": self.one_of(1, 1, 2)}
                | self.one_of(required, {"whenUnsatisfiable": "ScheduleAnyway"})
                | self._pod_selector("matchLabelKeys")
                | self.maybe(0.3, nodeAffinityPolicy="Ignore", nodeTaintsPolicy="Honor")
            )
        return constraints
