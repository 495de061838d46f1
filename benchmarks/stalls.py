"""Measure how long expensive requests make another client wait."""

import asyncio
import time
from collections.abc import Iterable, Iterator
from hashlib import sha256
from io import BytesIO
from itertools import cycle, islice
from typing import Any, NamedTuple

import aiohttp
import orjson
import yaml

from benchmarks.bodies import APPLY, CONFIG_MAPS, PODS, TABLE
from benchmarks.clock import ADVANCE, DEPLOYMENTS, build_deployment
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process
from benchmarks.snapshots import build_running_pod, generate_objects
from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apimachinery.types import JsonObject

GOAL_SECONDS = 0.5
PROBE_PATH, PROBE_INTERVAL = "/api/v1/namespaces/default", 0.01
SIM, KUBE32 = "/apis/sim.kube32.io/v1alpha1", "/apis/kube32.io/v1"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmission"
JSON = "application/json"
YAML = "application/yaml"
PROTOBUF = "application/vnd.kubernetes.protobuf"


class Request(NamedTuple):
    """A request. `media_type` is the Accept header of a GET, and the Content-Type otherwise.

    The request is repeated until the response contains `until`. `fails` means that an error status is expected.
    """

    method: str
    path: str
    body: Any = b""
    media_type: str = JSON
    fails: bool = False
    until: bytes = b""


Case = tuple[str, list[Request]]
_ADVANCE_SECOND = Request("POST", ADVANCE, {"spec": {"duration": "1s"}})


def _build_object(api_version: str, kind: str, name: str, **content: Any) -> JsonObject:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **content}


def _build_pod(name: str, containers: list[JsonObject]) -> JsonObject:
    return _build_object("v1", "Pod", name, spec={"containers": containers})


def _build_crd_request(kind: str, properties: JsonObject) -> Request:
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    names = {"kind": kind, "plural": f"{kind.lower()}s"}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": versions}
    return Request("POST", CRDS, {"metadata": {"name": f"{names['plural']}.example.com"}, "spec": spec})


def _iter_cel_cases(bench: Bench) -> Iterator[Case]:
    text = "x" * bench.scale_count(1_000_000)
    rule = {"rule": "self.findAll('x').size() > 0"}
    crd = _build_crd_request("Text", {"text": {"type": "string", "x-kubernetes-validations": [rule]}})
    create = Request("POST", "/apis/example.com/v1/texts", _build_object("example.com/v1", "Text", "large", text=text))
    yield "CEL findAll on 1 MB", [crd, create]
    for name, expression, data in (
        ("nested-loops", "lists.range(999).all(a, lists.range(999).all(b, a + b >= 0))", ""),
        ("huge-result", "object.data.text.split('').join().replace('x', object.data.text) != ''", text),
        ("long-source", " || ".join(["object == null"] * bench.scale_count(5000)), ""),
    ):
        match = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
        constraints = {"resourceRules": [match | {"resourceNames": [name]}]}
        policy = {"matchConstraints": constraints, "validations": [{"expression": expression}]}
        binding, base = {"policyName": name, "validationActions": ["Deny"]}, {"metadata": {"name": name}}
        requests = [
            Request("POST", f"{POLICIES}policies", base | {"spec": policy}),
            Request("POST", f"{POLICIES}policybindings", base | {"spec": binding}),
            Request("POST", CONFIG_MAPS, base | {"data": {"text": data}}, fails=True),
        ]
        yield f"CEL policy, {name}", requests


def _iter_operator_cases(bench: Bench) -> Iterator[Case]:
    """Yield a case with a CRD like the largest of real operators: about 1.3 MB of descriptions, with 300 CEL rules."""
    fields = {f"f{number}": {"type": "string", "maxLength": 63, "description": "x" * 150} for number in range(20)}
    sections = {}
    for number in range(bench.scale_count(300)):
        rule = {"rule": f"self.all(a, self.exists_one(b, a.f0 == b.f0 && a.f1.matches('^{number}[a-z]*$')))"}
        items = {"type": "object", "properties": fields}
        sections[f"s{number}"] = {"type": "array", "maxItems": 8, "items": items, "x-kubernetes-validations": [rule]}
    crd = _build_crd_request("Operand", {"spec": {"type": "object", "properties": sections}}).body
    crd |= {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    apply = Request("PATCH", f"{CRDS}/operands.example.com?fieldManager=a", crd, APPLY)
    obj = _build_object("example.com/v1", "Operand", "a", spec={"s0": [{"f0": "a", "f1": "0a"}]})
    yield "applying an operator's CRD twice", [apply, apply, Request("POST", "/apis/example.com/v1/operands", obj)]


def _iter_pattern_cases(bench: Bench) -> Iterator[Case]:
    digits = "".join(f"{number:b}" for number in range(bench.scale_count(2800)))
    for title, kind, patterns, text in (
        ("400,000 instructions", "Wide", [r"^\pL{0,330}$"], "x"),
        ("5,000 optional characters", "Deep", ["x{0,1000}" * (bench.scale_count(5000) // 1000 or 1)], "x"),
        ("200 patterns in 12 KB", "Multiple", [rf"{n}|\pL{{0,40}}" for n in range(bench.scale_count(200))], "x"),
        ("slow match on 30 KB", "Slow", ["1" + "[01]{1000}" * 4 + "x|y"], f"{digits}y"),
    ):
        properties = {f"p{number}": {"type": "string", "pattern": pattern} for number, pattern in enumerate(patterns)}
        obj = _build_object("example.com/v1", kind, "a", **dict.fromkeys(properties, text))
        create = Request("POST", f"/apis/example.com/v1/{kind.lower()}s", obj)
        yield f"regular expression, {title}", [_build_crd_request(kind, properties), create]


def _iter_body_cases(bench: Bench) -> Iterator[Case]:
    items = [{"name": f"e{number}"} for number in range(bench.scale_count(20_000))]
    item = {"type": "object", "required": ["name"], "properties": {"name": {"type": "string"}}}
    keyed = {"type": "array", "items": item, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    custom = _build_object("example.com/v1", "Bag", "large", entries=items)
    apply = Request("PATCH", "/apis/example.com/v1/bags/large?fieldManager=a", custom, APPLY)
    yield "apply 20,000 custom items twice", [_build_crd_request("Bag", {"entries": keyed}), apply, apply]
    large: JsonObject = build_deployment(0)
    large["spec"]["template"]["spec"]["containers"][0]["env"] = items
    path = f"{DEPLOYMENTS}/web?fieldManager=a"
    yield "apply 20,000 built-in items twice", [Request("PATCH", path, large, APPLY)] * 2
    yield "strategic merge of 20,000 items", [Request("PATCH", path, large, "application/strategic-merge-patch+json")]
    operations = [{"op": "remove", "path": "/spec/template/spec/containers/0/env/0"}] * (len(items) // 2)
    yield "JSON Patch of 10,000 operations", [Request("PATCH", path, operations, "application/json-patch+json")]
    yield "YAML body", [Request("PUT", path, yaml.dump(large, Dumper=yaml.CSafeDumper).encode(), YAML)]
    yield "protobuf body", [Request("PUT", path, protobuf.encode("apps/v1", "Deployment", large), PROTOBUF)]
    yield (
        "30,000 invalid containers",
        [Request("POST", PODS, _build_pod("bad", [{}] * bench.scale_count(30_000)), fails=True)],
    )
    yield "CRD with 10,000 objects", [_build_crd_request("Huge", {entry["name"]: item for entry in items[::2]})]
    bounded = {"type": "array", "items": {"type": "integer", "allOf": [{"minimum": -number} for number in range(100)]}}
    numbers = _build_object("example.com/v1", "Bound", "a", numbers=[1] * bench.scale_count(10_000))
    yield (
        "100 subschemas for each of 10,000 numbers",
        [_build_crd_request("Bound", {"numbers": bounded}), Request("POST", "/apis/example.com/v1/bounds", numbers)],
    )
    v2 = Request("GET", "/openapi/v2", media_type="application/com.github.proto-openapi.spec.v2@v1.0+protobuf")
    yield "OpenAPI", [v2, Request("GET", "/openapi/v3/apis/example.com/v1")]


def _iter_controller_cases(bench: Bench) -> Iterator[Case]:
    """Yield cases in which a controller combines two long lists."""
    path = "/api/v1/namespaces/default"
    metadata = {"name": "large"}
    count = bench.scale_count(1000)
    ports = [{"name": f"p{number}", "port": number + 1} for number in range(count)]
    subsets = [
        {"addresses": [{"ip": f"10.{subnet}.{n // 250}.{n % 250 + 1}"} for n in range(count)], "ports": ports}
        for subnet in (1, 2)
    ]
    requests = [
        Request("POST", f"{path}/services", {"metadata": metadata, "spec": {"ports": ports[:1]}}),
        Request("POST", f"{path}/endpoints", {"metadata": metadata, "subsets": subsets}),
    ]
    yield "Endpoints with 2,000 addresses and 1,000 ports", requests
    path = "/apis/rbac.authorization.k8s.io/v1/namespaces/default"
    rules = [{"apiGroups": [""], "resources": [f"r{number}"], "verbs": ["get"]} for number in range(10 * count)]
    subjects = [{"kind": "ServiceAccount", "name": f"s{number}"} for number in range(count)]
    binding = {"metadata": metadata, "roleRef": {"kind": "Role", **metadata}, "subjects": subjects}
    requests = [
        Request("POST", f"{path}/roles", {"metadata": metadata, "rules": rules}),
        Request("POST", f"{path}/rolebindings", binding),
    ]
    yield "binding 1,000 ServiceAccounts to 10,000 rules", requests


def _iter_selector_cases(bench: Bench) -> Iterator[Case]:
    numbers = range(bench.scale_count(3000))
    metadata = [{"name": f"o{n}", "namespace": "default", "labels": {"a": "9999"}} for n in numbers]
    objects = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": entry} for entry in metadata]
    yield "snapshot load of 3,000 ConfigMaps", _build_load_requests(objects)
    for title, parameter, term in (
        ("field inequalities", "fieldSelector", "metadata.name!=x{}"),
        ("absent labels", "labelSelector", "!x{}"),
        ("label inequalities", "labelSelector", "x{}!=a"),
        ("label comparisons", "labelSelector", "a>{}"),
    ):
        path = f"{CONFIG_MAPS}?{parameter}={','.join(map(term.format, numbers))}"
        requests = [Request("GET", path), Request("GET", f"{path}&watch=1&timeoutSeconds=1")]
        yield f"list and watch of 3,000 objects with 3,000 {title}", requests


def _iter_limit_range_cases(bench: Bench) -> Iterator[Case]:
    defaults = {f"example.com/r{number}": "1" for number in range(bench.scale_count(1000))}
    limit_range = {"metadata": {"name": "large"}, "spec": {"limits": [{"type": "Container", "default": defaults}]}}
    pod = _build_pod("large", [{"name": f"c{number}", "image": "i"} for number in range(500)])
    requests = [
        Request("POST", "/api/v1/namespaces/default/limitranges", limit_range),
        Request("POST", PODS, pod, fails=True),  # The annotation that lists the defaults is too long.
    ]
    yield "1,000 LimitRange defaults for 500 containers", requests


def _iter_cron_cases(bench: Bench) -> Iterator[Case]:
    size = bench.scale_count(1_000_000)
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}}
    for name, schedule in (
        ("repeated-items", "1," * (size // 2) + " * * * *"),
        ("distinct-items", ",".join(f"1-2/{step + 1}" for step in range(size // 10)) + " * * * *"),
        ("duration", "@every " + "1s" * (size // 2)),
    ):
        spec = {"schedule": schedule, "jobTemplate": {"spec": {"template": template}}}
        body = {"metadata": {"name": name}, "spec": spec}
        yield f"cron schedule of 1 MB, {name}", [Request("POST", "/apis/batch/v1/namespaces/default/cronjobs", body)]


def _iter_pod_cases(bench: Bench, profile: str) -> Iterator[Case]:
    pod = _build_pod("large", [{"name": f"c{number}", "image": "i"} for number in range(bench.scale_count(5000))])
    requests = [
        Request("POST", PODS, pod),
        Request("GET", f"{PODS}/large", until=b'"phase":"Running"'),
        Request("DELETE", f"{PODS}/large?gracePeriodSeconds=1"),
    ]
    yield f"running a pod with 5,000 containers, {profile}", requests


def _build_load_requests(objects: list[JsonObject]) -> list[Request]:
    parts = []
    for part, start in enumerate(range(0, len(objects), 2000)):
        lines = b"\n".join(map(orjson.dumps, objects[start : start + 2000])).decode()
        spec = {"part": part, "more": start + 2000 < len(objects), "lines": lines}
        parts.append(Request("POST", f"{SIM}/snapshots", {"metadata": {"name": "large"}, "spec": spec}))
    return parts


def _iter_cluster_cases(bench: Bench) -> Iterator[Case]:
    count = bench.scale_count(2000)
    preview = {"spec": {"objects": [build_deployment(count)], "limit": 1}}
    yield "preview of 2,000 pods", [Request("POST", f"{SIM}/schedulingpreviews", preview)]
    ready = Request("GET", f"{DEPLOYMENTS}/web", until=b'"readyReplicas":%d' % count)
    yield "starting 2,000 pods", [Request("POST", DEPLOYMENTS, build_deployment(count)), ready]
    yield "metrics API", [Request("GET", f"/apis/metrics.k8s.io/v1beta1/{plural}") for plural in ("pods", "nodes")]
    yield "lists in four formats", [Request("GET", PODS, media_type=kind) for kind in (JSON, TABLE, PROTOBUF, YAML)]
    yield "initial watch events", [Request("GET", f"{PODS}?watch=1&timeoutSeconds=1", media_type=PROTOBUF)]
    create = Request("POST", PODS, _build_pod("explained", [{"name": "c", "image": "i"}]))
    yield "why", [create, Request("POST", f"{SIM}/explanations", {"spec": {"pod": {"name": "explained"}}})]
    objects = [obj for obj in generate_objects(bench.scale_count(30_000)) if obj["kind"] != "Pod"]
    for obj in objects:
        if "namespace" in obj["metadata"]:
            obj["metadata"]["namespace"] = "ns-0"
    yield "snapshot load of 21,000 objects", _build_load_requests(objects)
    yield "deletecollection of 6,000 objects", [Request("DELETE", "/api/v1/namespaces/ns-0/secrets")]
    deleted = Request("GET", "/api/v1/namespaces?fieldSelector=metadata.name=ns-0", until=b'"items":[]')
    yield "deleting a namespace of 15,000 objects", [Request("DELETE", "/api/v1/namespaces/ns-0"), deleted]


def _iter_large_namespace_cases(bench: Bench) -> Iterator[Case]:
    """Yield cases in which one namespace contains many pods, whose nodes do not exist."""
    pods = [build_running_pod(number) for number in range(bench.scale_count(20_000))]
    for pod in pods:
        pod["metadata"]["namespace"] = "large"
    yield "snapshot load of 20,000 pods", _build_load_requests(pods)
    namespace, labels = "/api/v1/namespaces/large", {"app": "web"}

    def create(api: str, plural: str, spec: JsonObject, until: bytes = b"", read: str = "") -> list[Request]:
        path = f"{api}/namespaces/large/"
        body = {"metadata": {"name": "web"}, "spec": spec}
        return [Request("POST", path + plural, body), Request("GET", path + (read or plural), until=until)]

    quota = {"hard": {"pods": "1M", "requests.memory": "1Pi"}}
    yield "ResourceQuota for 20,000 pods", create("/api/v1", "resourcequotas", quota, b'"used":{"')
    budget = {"minAvailable": 1, "selector": {"matchLabels": labels}}
    yield (
        "PodDisruptionBudget for 20,000 pods",
        create("/apis/policy/v1", "poddisruptionbudgets", budget, b"Sufficient"),
    )
    service = {"selector": labels, "ports": [{"port": 80}]}
    yield "Service for 20,000 pods", create("/api/v1", "services", service, b'"ip"', read="endpoints")
    template = {"metadata": {"labels": labels}, "spec": pods[0]["spec"]}
    target = {"paused": True, "selector": {"matchLabels": labels}, "template": template}
    autoscaler = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 1}
    requests = create("/apis/apps/v1", "deployments", target)
    requests += create("/apis/autoscaling/v2", "horizontalpodautoscalers", autoscaler, b"ScalingActive")
    yield "autoscaler for 20,000 pods", requests
    level = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}}
    yield "Pod Security level for 20,000 pods", [Request("PATCH", namespace, level, "application/merge-patch+json")]
    yield "metrics API for 20,000 pods", [Request("GET", "/apis/metrics.k8s.io/v1beta1/pods")]
    yield "deletecollection of 2,000 of 20,000 pods", [Request("DELETE", f"{namespace}/pods?limit={len(pods) // 10}")]
    if not bench.quick:  # The namespace controller waits for 5 seconds.
        requests = [Request("DELETE", f"{namespace}/services/web"), Request("DELETE", namespace)]
        yield (
            "deleting a namespace of 20,000 pods",
            [*requests, Request("GET", namespace, until=b"NamespaceContentRemaining")],
        )


def _build_create_requests(path: str, count: int, until: bytes, read: str, **content: Any) -> list[Request]:
    """Return requests that create `count` objects and then wait until the last one is reconciled."""
    metadata = content.pop("metadata", {})
    bodies = [{"metadata": {"name": f"o{number}", **metadata}, **content} for number in range(count)]
    return [*(Request("POST", path, body) for body in bodies), Request("GET", f"{read}o{count - 1}", until=until)]


def _iter_topology_cases(bench: Bench) -> Iterator[Case]:
    path, metadata = "/api/v1/namespaces/default", {"annotations": {"service.kubernetes.io/topology-mode": "Auto"}}
    spec, events = {"selector": {"app": "web"}, "ports": [{"port": 80}]}, "events?fieldSelector=involvedObject.name="
    requests = _build_create_requests(
        f"{path}/services", bench.scale_count(200), b"Topology", f"{path}/{events}", metadata=metadata, spec=spec
    )
    yield "topology hints for 200 Services on 5,000 nodes", requests


def _iter_board_cases(bench: Bench) -> Iterator[Case]:
    path = f"{KUBE32}/namespaces/default/devices"
    spec = {"driver": "chip-temp", "nodeSelector": {"kube32.io/simulator": "true"}}
    requests = _build_create_requests(path, bench.scale_count(200), b'"nodeName":"', f"{path}/", spec=spec)
    yield "200 Devices on 5,000 boards", requests
    image = b"kube32-version:v2\0"
    digest, path = sha256(image).hexdigest(), f"{KUBE32}/firmwarerollouts"
    upload = Request("PUT", f"{KUBE32}/firmware/image?offset=0&size={len(image)}&sha256={digest}", image)
    requests = _build_create_requests(path, 1, b"Progressing", f"{path}/", spec={"sha256": digest})
    yield "starting a firmware rollout on 5,000 boards", [upload, *requests]


def _build_script_pod(suffix: str, script: str) -> JsonObject:
    return _build_pod(f"script-{suffix}", [{"name": "main", "image": "busybox", "command": ["sh", "-c", script]}])


def _iter_script_cases(bench: Bench) -> Iterator[Case]:
    scripts = {
        "loops": "while true; do :; done",
        "recurses": "f() { f | f & }; f",
        "prints": "while true; do echo more; done",
        "prints large blocks": "while true; do seq 100000; done",
        "allocates": "a=x; while true; do a=$a$a; done",
        "doubles its arguments": 'set -- a; while true; do set -- "$@" "$@"; done',
        "replaces text with 100 KB": "x=$(seq -s, 18000); while true; do echo a | sed s/a/$x/ >/dev/null; done",
        "creates files": "i=0; while true; do i=`expr $i + 1`; seq 999 > /tmp/$i; done",
    }
    for index, (action, script) in enumerate(scripts.items()):
        pod = _build_script_pod(str(index), script)
        # Advancing the clock waits until the script has been stopped.
        yield f"a script that {action} without end", [Request("POST", PODS, pod), _ADVANCE_SECOND]
    for count in () if bench.quick else (10, 50):
        variants = islice(cycle(scripts.values()), count)
        pods = [_build_script_pod(f"{count}-{number}", script) for number, script in enumerate(variants)]
        requests = [Request("POST", PODS, pod) for pod in pods]
        yield f"{count} different scripts that run without end", [*requests, _ADVANCE_SECOND]


def _iter_script_replica_cases(bench: Bench) -> Iterator[Case]:
    """Yield cases for the real clock. On the others, a request also waits until all of the pods have started."""
    # Each pod is ready once its script has been given up.
    init = {"name": "init", "image": "busybox", "command": ["sh", "-c", "while true; do echo more; done"]}
    for count in (10,) if bench.quick else (50, 200):
        deployment: JsonObject = build_deployment(count)
        deployment["metadata"]["name"] = f"web-{count}"
        deployment["spec"]["template"]["spec"]["initContainers"] = [init]
        ready = Request("GET", f"{DEPLOYMENTS}/web-{count}", until=b'"readyReplicas":%d' % count)
        yield f"{count} replicas of a script that prints without end", [Request("POST", DEPLOYMENTS, deployment), ready]


async def _send(session: aiohttp.ClientSession, request: Request) -> None:
    headers = {
        "Accept" if request.method == "GET" else "Content-Type": request.media_type,
        "Accept-Encoding": "identity",
    }
    data = request.body if isinstance(request.body, bytes) else orjson.dumps(request.body)
    async with asyncio.timeout(90):
        while True:
            async with session.request(request.method, request.path, data=BytesIO(data), headers=headers) as response:
                body = await response.read()
            if response.ok == request.fails:
                raise RuntimeError(f"{request.method} {request.path} returned {response.status}: {body[:300]!r}")
            if request.until in body:
                return
            await asyncio.sleep(0.1)


async def _measure(server: Process, session: aiohttp.ClientSession, title: str, requests: list[Request]) -> Measurement:
    """Send the requests in order while another connection repeats a GET, and return that connection's longest wait."""

    async def send_all() -> None:
        for request in requests:
            await _send(session, request)
        await asyncio.sleep(0.2)  # Include the first reactions of controllers.

    initial_cpu, task = server.read_cpu_seconds(), asyncio.create_task(send_all())
    longest = longest_cpu = 0.0
    while not task.done():
        start, start_cpu = time.perf_counter(), server.read_cpu_seconds()
        await _send(session, Request("GET", PROBE_PATH))
        longest, longest_cpu = (
            max(longest, time.perf_counter() - start),
            max(longest_cpu, server.read_cpu_seconds() - start_cpu),
        )
        await asyncio.sleep(PROBE_INTERVAL)
    await task
    note = f"server CPU: at most {longest_cpu:.2f} s per wait, {server.read_cpu_seconds() - initial_cpu:.1f} s in total"
    return Measurement("stalls", f"longest wait: {title}", longest, "s", GOAL_SECONDS, note=note)


def _iter_cases_by_server(bench: Bench) -> Iterator[tuple[str, Iterable[Case]]]:
    """Yield server options with the cases to run on that server, which can depend on earlier cases."""
    yield "--profile=kubernetes", _iter_cel_cases(bench)
    yield "--profile=kubernetes", _iter_operator_cases(bench)
    yield "--profile=kubernetes", _iter_pattern_cases(bench)
    yield "--profile=kubernetes", _iter_body_cases(bench)
    yield "--profile=kubernetes", _iter_controller_cases(bench)
    yield "--profile=kubernetes", _iter_selector_cases(bench)
    yield "--profile=kubernetes", _iter_limit_range_cases(bench)
    for case in _iter_cron_cases(bench):  # A controller that pauses after one case would miss the next one.
        yield "--profile=kubernetes", [case]
    for profile in ("kube32", "kubernetes"):
        yield f"--profile={profile} --board=linux --max-object-bytes=9000000", _iter_pod_cases(bench, profile)
    yield "--profile=kubernetes --nodes=30", _iter_cluster_cases(bench)
    yield "--profile=kubernetes --nodes=0 --controllers=*,-pod-garbage-collector", _iter_large_namespace_cases(bench)
    yield f"--profile=kubernetes --nodes={bench.scale_count(5000)}", _iter_topology_cases(bench)
    yield f"--nodes={bench.scale_count(5000)}", _iter_board_cases(bench)
    yield "--profile=kubernetes --clock=virtual", _iter_script_cases(bench)
    yield "--profile=kubernetes --nodes=4", _iter_script_replica_cases(bench)
    advance = Request("POST", ADVANCE, {"spec": {"duration": f"{bench.scale_count(3600)}s"}})
    yield "--clock=virtual --nodes=100", [("advancing 100 boards by an hour", [advance])]


async def measure_stalls(bench: Bench) -> list[Measurement]:
    """Measure another client's longest wait during each kind of expensive request."""
    results = []
    for options, cases in _iter_cases_by_server(bench):
        async with (
            bench.run_server(*options.split()) as server,
            aiohttp.ClientSession(f"http://127.0.0.1:{server.port}") as session,
        ):
            results += [await _measure(server, session, *case) for case in cases]
    return results
