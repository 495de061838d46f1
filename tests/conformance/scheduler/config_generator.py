"""Extend the random objects with scheduler profiles and with devices and their claims."""

from collections.abc import Iterator

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.scheduler.kubernetes.profiles import list_default_plugins
from tests.conformance.scheduler.generator import NODE_LABELS, NODE_NAMES, ZONE, ObjectGenerator, build

RESOURCE_API = "resource.k8s.io/v1"
STRATEGIES = {"most": "MostAllocated", "ratio": "RequestedToCapacityRatio", "least": "LeastAllocated"}
RESOURCES = ("cpu", "memory", "ephemeral-storage", "example.com/gpu", "hugepages-2Mi")
DEVICE_CLAIMS = 40
GPU = 'device.attributes["gpu.example.com"]'
GPU_SELECTORS = (
    f'{GPU}.model == "big"',
    f"{GPU}.numa < 1",
    f"has({GPU}.ecc) && {GPU}.ecc",
    f'{GPU}.firmware.isGreaterThan(semver("1.2.0"))',
    f'cel.bind(gpu, {GPU}, gpu.model == "small" || gpu.numa == 1)',
    'device.capacity["gpu.example.com"].memory.compareTo(quantity("20Gi")) >= 0',
    '!("other.example.com" in device.attributes) && !has(device.attributes["other.example.com"].model)',
)


class ConfiguredGenerator(ObjectGenerator):
    """Also generates profiles and devices. Each class selects from one slice, as upstream's slice order is random."""

    def profiles(self) -> list[JsonObject]:
        """Return the default profile, and one with random settings for each scoring strategy."""
        return [{"schedulerName": "default-scheduler"}, *map(self._profile, STRATEGIES)]

    def _profile(self, name: str) -> JsonObject:
        scorers = [plugin for plugin in list_default_plugins("score") if plugin != "NodeResourcesFit"]
        plugins = {}
        for point in ("multiPoint", "score"):
            enabled = [{"name": plugin, "weight": self.randint(0, 5)} for plugin in self.subset(scorers)]
            plugins[point] = self.maybe(0.6, enabled=enabled)
        plugins["score"] |= self.maybe(0.4, disabled=[{"name": self.choice(scorers)}])
        optional = ("NodePorts", "TaintToleration", "InterPodAffinity", "DefaultPreemption", "DynamicResources")
        plugins["multiPoint"] |= self.maybe(0.4, disabled=[{"name": self.choice(optional)}])
        for entry in plugins["multiPoint"].get("disabled", ()):  # Disabling and enabling would reorder the filters.
            for plugin_set in plugins.values():
                plugin_set["enabled"] = [
                    item for item in plugin_set.get("enabled", ()) if item["name"] != entry["name"]
                ]
        config = [{"name": plugin, "args": args} for plugin, args in self._plugin_args(STRATEGIES[name]).items()]
        return {"schedulerName": name, "plugins": plugins, "pluginConfig": config}

    def _plugin_args(self, strategy_type: str) -> JsonObject:
        resources = [{"name": name, "weight": self.randint(0, 4)} for name in self._resource_names()]
        strategy = {"type": strategy_type, **self.maybe(0.7, resources=resources)}
        if strategy_type == "RequestedToCapacityRatio":
            utilizations = sorted(self.sample(range(101), self.randint(2, 4)))
            shape = [{"utilization": value, "score": self.randint(0, 10)} for value in utilizations]
            strategy["requestedToCapacityRatio"] = {"shape": shape}
        ignored = self.maybe(0.2, ignoredResources=["example.com/gpu", "cpu"], ignoredResourceGroups=["example.com"])
        term = {"matchExpressions": [self.expression({"disk": NODE_LABELS["disk"]})]}
        affinity = {REQUIRED: {"nodeSelectorTerms": [term]}, PREFERRED: [{"weight": 20, "preference": term}]}
        spread = {
            "topologyKey": ZONE,
            "maxSkew": 1,
            "whenUnsatisfiable": self.one_of("DoNotSchedule", "ScheduleAnyway"),
        }
        pod_affinity = self.maybe(
            0.6, hardPodAffinityWeight=self.one_of(0, 50), ignorePreferredTermsOfExistingPods=True
        )
        return {"NodeResourcesFit": {"scoringStrategy": strategy, **ignored}} | self.maybe(
            0.5,
            NodeResourcesBalancedAllocation={"resources": [{"name": name} for name in self._resource_names()]},
            NodeAffinity={"addedAffinity": self.maybe(0.5, **affinity)},
            PodTopologySpread={"defaultingType": "List", "defaultConstraints": [spread]},
            InterPodAffinity=pod_affinity,
        )

    def _resource_names(self) -> list[str]:
        return self.sample(RESOURCES, self.randint(2, 4))

    def incoming_pod(self) -> JsonObject:
        """Generate a pending pod for any profile. Few pods would be scored if all had many constraints."""
        has_claims = self.random() < 0.3
        scheduler = self.one_of("default-scheduler", "default-scheduler", *STRATEGIES)
        pod = self.pod(0.05 if has_claims or scheduler in STRATEGIES else 0.2)
        pod["spec"]["schedulerName"] = scheduler
        if has_claims and pod["metadata"]["namespace"] == "one":
            names = [f"devices{number}" for number in self.subset(range(DEVICE_CLAIMS))]
            pod["spec"]["resourceClaims"] = [{"name": name, "resourceClaimName": name} for name in names]
            pod["spec"].pop("volumes", None)
        return pod

    def device_objects(self) -> Iterator[JsonObject]:
        """Yield DeviceClasses, ResourceSlices and ResourceClaims."""
        for name in ("gpu", "net", "disk"):
            spec = {"selectors": [{"cel": {"expression": f'device.driver == "{name}.example.com"'}}]}
            yield build(RESOURCE_API, "DeviceClass", name, spec=spec | self.maybe(0.5, config=[self._config()]))
        for node in NODE_NAMES:
            for generation in self.subset((1, 2)):
                gpus = [self._gpu(f"gpu-{generation}-{number}") for number in range(self.randint(0, 6))]
                yield _build_slice("gpu", node, generation, gpus, nodeName=node)
        shared = [{"name": f"shared-{number}"} for number in range(6)]
        term = {"matchExpressions": [self.expression({ZONE: NODE_LABELS[ZONE]})]}
        yield _build_slice("net", "zonal", 1, shared, nodeSelector={"nodeSelectorTerms": [term]})
        yield _build_slice("disk", "global", 1, shared, allNodes=True)
        for number in range(DEVICE_CLAIMS):
            spec = {"devices": self._claim_devices()}
            yield build(RESOURCE_API, "ResourceClaim", f"devices{number}", {"namespace": "one"}, spec=spec)

    def _gpu(self, name: str) -> JsonObject:
        attributes = {
            self.one_of("model", "gpu.example.com/model"): {"string": self.one_of("big", "small")},
            "numa": {"int": self.randint(0, 1)},
            "firmware": {"version": self.one_of("1.2.0", "1.10.0")},
            **self.maybe(0.7, ecc={"bool": self.random() < 0.7}),
        }
        return {"name": name, "attributes": attributes, "capacity": {"memory": {"value": self.one_of("16Gi", "80G")}}}

    def _config(self) -> JsonObject:
        return {"opaque": {"driver": "gpu.example.com", "parameters": {"level": self.randrange(10)}}}

    def _claim_devices(self) -> JsonObject:
        names = ["a", "b"][: self.one_of(1, 1, 2)]
        requests = []
        for name in names:
            if self.random() < 0.25:
                alternatives = [{"name": alternative, **self._request()} for alternative in ("x", "y")]
                # kube-scheduler 1.34 confuses a later alternative for all devices with the first alternative.
                alternatives[1].pop("allocationMode", None)
                requests.append({"name": name, "firstAvailable": alternatives})
            else:
                requests.append({"name": name, "exactly": self._request() | self.maybe(0.15, adminAccess=True)})
        attribute = f"gpu.example.com/{self.one_of('model', 'numa', 'ecc')}"
        constraint = {"matchAttribute": attribute, **self.maybe(0.4, requests=[self.choice(names)])}
        config = self._config() | self.maybe(0.5, requests=[self.choice(names)])
        return {"requests": requests} | self.maybe(0.25, constraints=[constraint], config=[config])

    def _request(self) -> JsonObject:
        device_class = self.one_of(*["gpu"] * 20, *["net", "disk"] * 3, "missing")
        amount = {"allocationMode": "All"} if self.random() < 0.15 else {"count": self.one_of(1, 1, 1, 2, 3)}
        expression = f"{GPU}.unknown" if self.random() < 0.05 else self.choice(GPU_SELECTORS)
        selectors = self.maybe(0.5 * (device_class == "gpu"), selectors=[{"cel": {"expression": expression}}])
        return {"deviceClassName": device_class, **amount, **selectors}


def _build_slice(driver: str, pool: str, generation: int, devices: list[JsonObject], **nodes: object) -> JsonObject:
    spec = {
        "driver": f"{driver}.example.com",
        "pool": {"name": pool, "generation": generation, "resourceSliceCount": 1},
        "devices": devices,
        **nodes,
    }
    return build(RESOURCE_API, "ResourceSlice", f"{pool}-{generation}", spec=spec)
