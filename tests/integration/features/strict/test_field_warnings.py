"""Test the warnings about fields that a board does not honor, and that their remedies work."""

import json
from base64 import b64encode
from copy import deepcopy
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.warning_headers import parse_warning_headers
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.handles import get_engine
from tests.support.wire import RawConnection, RawResponse

CORE = "/api/v1/namespaces/default"
PODS = f"{CORE}/pods"
SERVICES = f"{CORE}/services"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
DAEMONSETS = "/apis/apps/v1/namespaces/default/daemonsets"
JOBS = "/apis/batch/v1/namespaces/default/jobs"
NETWORKING = "/apis/networking.k8s.io/v1/namespaces/default"
PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"

ECHO = "wasm://embedded/echo"
PLACEHOLDER = "busybox"
HOSTNAME = "kubernetes.io/hostname"
SETTINGS = {"volumes": [{"name": "settings", "configMap": {"name": "meter"}}]}
CLAIM = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
PROBE = {"tcpSocket": {"port": 80}}
GPIO = "esp32.io/gpio"
VOLUME_WARNING = (
    "spec.volumes[settings].configMap: a real board skips every volume but a claim, so the pod starts without these "
    "files; pass settings in env or envFrom, or keep files in a persistentVolumeClaim volume"
)
USE_LINUX = ", or use --profile kubernetes for Linux nodes"

DEFAULT_AND_STRICT = pytest.mark.parametrize(
    "cluster", [{}, {"strict": True}], ids=["default", "strict"], indirect=True
)
STRICT = pytest.mark.parametrize("cluster", [{"strict": True}], ids=["strict"], indirect=True)
MIXED_FLEET = pytest.mark.parametrize("cluster", [{"nodes": "generic=1,linux=1"}], ids=["mixed"], indirect=True)


@pytest.fixture
async def cluster(request):
    """An indirect parameter has the cluster's options."""
    async with Engine(clock="virtual", **getattr(request, "param", {})) as cluster:
        yield cluster


def build_pod(image: str = ECHO, container: JsonObject | None = None, *, name: str = "p", **spec: Any) -> JsonObject:
    containers = [objects.container(image=image, **(container or {}))]
    return objects.named_pod(name, **deepcopy({"containers": containers, **spec}))


def build_deployment(pod: JsonObject) -> JsonObject:
    return objects.deployment_manifest("d", template=objects.pod_template("d", **pod["spec"]))


def list_warnings(response: RawResponse) -> list[str]:
    """Return the warnings of an accepted write, except those about the request or the kind as a whole."""
    assert response.status in (200, 201), response
    warnings = parse_warning_headers(response.headers.get("warning", ()))
    return [
        text
        for text in warnings
        if not text.startswith(("kube32-sim stores", "kube32 does not support", "kube32 before 0.2 does not support"))
    ]


def list_named_fields(response: RawResponse) -> list[str]:
    """Return the fields that a write's warnings name, leaving out the warnings that Kubernetes gives too."""
    ours = [text for text in list_warnings(response) if "board" in text or "kube32" in text]
    return [path for text in ours for path in text.partition(": ")[0].split(", ")]


def mount(**fields: Any) -> JsonObject:
    return {"volumeMounts": [{"name": "data", "mountPath": "/data", **fields}]}


def variable(**source: Any) -> JsonObject:
    return {"env": [{"name": "LIMIT", "valueFrom": source}]}


def beside_requests(limits: JsonObject, **requests: str) -> JsonObject:
    return {"resources": {"requests": {"memory": "16Ki", **requests}, "limits": limits}}


async def test_config_map_volume_gets_a_warning_with_its_remedies(api):
    response = await api("POST", PODS, build_pod(PLACEHOLDER, **SETTINGS))
    assert list_warnings(response) == [VOLUME_WARNING + USE_LINUX]


@DEFAULT_AND_STRICT
async def test_module_is_not_sent_to_linux(api):
    assert list_warnings(await api("POST", PODS, build_pod(**SETTINGS))) == [VOLUME_WARNING]


async def test_pod_with_hardware_is_not_sent_to_linux(api):
    pod = build_pod(PLACEHOLDER, {"resources": {"limits": {GPIO: "1"}}}, **SETTINGS)
    assert list_warnings(await api("POST", PODS, pod)) == [VOLUME_WARNING]


@pytest.mark.parametrize("cluster", [{"profile": "kestrel"}], indirect=True)
async def test_advice_for_linux_nodes_keeps_kestrel(api):
    (warning,) = list_warnings(await api("POST", PODS, build_pod(PLACEHOLDER, **SETTINGS)))
    assert warning.endswith(", or use --nodes linux=3 for Linux nodes")


@pytest.mark.parametrize(
    "cluster", [{"profile": "kubernetes"}, {"profile": "kestrel", "nodes": "linux=3"}], indirect=True
)
async def test_volume_gets_no_warning_with_the_options_for_linux_nodes(api):
    assert list_warnings(await api("POST", PODS, build_pod(PLACEHOLDER, **SETTINGS))) == []


async def test_each_volume_source_gets_a_warning_even_if_it_is_empty(api):
    volumes = [
        {"name": "a", "emptyDir": {}},
        {"name": "b"},
        {"name": "c", "secret": {"secretName": "s"}},
        {"name": "d", "downwardAPI": {}},
        {"name": "e", "projected": {}},
        {"name": "f", "hostPath": {"path": "/tmp"}},
        {"name": "g", "nfs": {"server": "nas", "path": "/"}},
    ]
    assert list_named_fields(await api("POST", PODS, build_pod(volumes=volumes))) == [
        *("spec.volumes[a].emptyDir", "spec.volumes[b].emptyDir", "spec.volumes[c].secret"),
        *("spec.volumes[d].downwardAPI", "spec.volumes[e].projected", "spec.volumes[f].hostPath"),
        "spec.volumes[g].nfs",
    ]


def test_pod_with_a_volume_runs_as_before_and_the_remedies_give_it_its_settings():
    def run(name: str, script: str, container: JsonObject, **spec: Any) -> tuple[str, list[str]]:
        fields = {"command": ["sh", "-c", f"{script}; sleep 60"], **container}
        cluster.wait_for(cluster.apply(build_pod(PLACEHOLDER, fields, name=name, **spec)), "condition=Ready")
        return cluster.logs(f"pod/{name}").strip(), get_engine(cluster).history.log_requests().pop_warnings()

    with Cluster(clock="virtual") as cluster:
        cluster.apply(objects.config_map_manifest("meter", rate="10"))
        mounted = run("mounted", "cat /data/rate", mount(name="settings"), **SETTINGS)
        assert mounted == ("10", [f"pod/mounted: {VOLUME_WARNING}{USE_LINUX}"])
        assert run("env", "echo $rate", {"envFrom": [{"configMapRef": {"name": "meter"}}]}) == ("10", [])
        assert run("claim", "echo 10 > /data/rate; cat /data/rate", mount(), **CLAIM) == ("10", [])


async def test_card_volume_gets_no_warning(api):
    volumes = [{"name": "data", "kube32.io/sd": {"claim": "data"}}]
    assert list_warnings(await api("POST", PODS, build_pod(volumes=volumes))) == []


async def test_variable_from_a_resource_gets_a_warning(api):
    pod = build_pod(PLACEHOLDER, variable(resourceFieldRef={"resource": "limits.memory"}))
    assert list_warnings(await api("POST", PODS, pod)) == [
        "spec.containers[c].env[LIMIT].valueFrom.resourceFieldRef: a real board never starts this pod, which stays "
        f"Pending with CreateContainerConfigError; give the variable a value, or use configMapKeyRef{USE_LINUX}"
    ]


async def test_variable_from_a_file_gets_a_warning(api):
    source = {"volumeName": "v", "path": "env", "key": "LIMIT"}
    pod = build_pod(PLACEHOLDER, variable(fileKeyRef=source), volumes=[{"name": "v", "emptyDir": {}}])
    assert "spec.containers[c].env[LIMIT].valueFrom.fileKeyRef" in list_named_fields(await api("POST", PODS, pod))


async def test_variables_that_a_board_reads_get_no_warning(api):
    env = [
        {"name": "A", "value": "1"},
        {"name": "B", "valueFrom": {"configMapKeyRef": {"name": "meter", "key": "rate"}}},
        {"name": "C", "valueFrom": {"secretKeyRef": {"name": "meter", "key": "rate"}}},
        {"name": "D", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
    ]
    assert list_warnings(await api("POST", PODS, build_pod(ECHO, {"env": env}))) == []


@pytest.mark.parametrize("resource", [GPIO, "esp.io/gpio", "esp32.io/psram", "hardware.kube32.io/ipc"])
async def test_hardware_only_in_limits_gets_a_warning_and_is_not_requested(api, resource):
    response = await api("POST", PODS, build_pod(PLACEHOLDER, beside_requests({resource: "1"})))
    assert list_warnings(response) == [
        f"spec.containers[c].resources.limits[{resource}]: a real board does not grant hardware that is only in the "
        "limits of a container that has requests; add it to resources.requests"
    ]
    assert response.json()["spec"]["containers"][0]["resources"]["requests"] == {"memory": "16Ki"}


@pytest.mark.parametrize("cluster", [{"profile": "kubernetes"}], indirect=True)
async def test_kubernetes_profile_still_copies_a_hardware_limit_to_the_requests(api):
    response = await api("POST", PODS, build_pod(PLACEHOLDER, beside_requests({"hardware.kube32.io/ipc": "1"})))
    assert response.json()["spec"]["containers"][0]["resources"]["requests"]["hardware.kube32.io/ipc"] == "1"


@pytest.mark.parametrize(
    "container",
    [
        beside_requests({GPIO: "1"}, **{GPIO: "1"}),
        beside_requests({GPIO: "1"}, **{"esp.io/gpio": "1"}),
        beside_requests({GPIO: "0"}),
        beside_requests({"memory": "32Ki", "cpu": "1"}),
        {"resources": {"limits": {GPIO: "1", "hardware.kube32.io/ipc": "1"}}},
    ],
    ids=["remedy", "alias", "zero", "no hardware", "no requests"],
)
async def test_other_limits_get_no_warning(api, container):
    assert list_warnings(await api("POST", PODS, build_pod(ECHO, container))) == []
    assert list_warnings(await api("POST", DEPLOYMENTS, build_deployment(build_pod(ECHO, container)))) == []


async def test_misspelled_hardware_gets_only_its_own_warning(api):
    (warning,) = list_warnings(await api("POST", PODS, build_pod(ECHO, beside_requests({"esp32.io/gpoi": "1"}))))
    assert warning.startswith("boards ignore the unknown resource")


async def test_only_the_hardware_of_a_second_container_is_named(api):
    fields = {"args": ["-v"], **beside_requests({GPIO: "1"}), **variable(resourceFieldRef={"resource": "limits.cpu"})}
    pod = build_pod(containers=[objects.container(image=ECHO), objects.container(name="side", image=ECHO, **fields)])
    about_containers, about_hardware = list_warnings(await api("POST", PODS, pod))
    assert about_containers.startswith("a board runs only a pod's first container")
    assert about_hardware.startswith(f"spec.containers[side].resources.limits[{GPIO}]: ")


async def test_ingress_gets_a_warning_only_about_tls(api):
    spec = {"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}
    path = f"{NETWORKING}/ingresses"
    assert list_warnings(await api("POST", path, {"metadata": {"name": "web"}, "spec": spec})) == []
    assert list_warnings(await api.merge_patch(f"{path}/web", {"spec": {"tls": [{"secretName": "web"}]}})) == [
        "spec.tls: a real board serves an Ingress only over plain HTTP; terminate TLS in a proxy in front of it"
    ]


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, ["spec.ingress"]),
        ({"policyTypes": ["Ingress"], "ingress": []}, ["spec.ingress"]),
        ({"ingress": [{"from": [{"podSelector": {}}]}]}, ["spec.ingress"]),
        ({"ingress": [{"ports": [{"port": 80}]}]}, ["spec.ingress"]),
        ({"egress": [{}]}, ["spec.ingress"]),  # The default of policyTypes always has Ingress.
        ({"ingress": [{"from": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]}}]}]}, ["spec.ingress"]),
        ({"ingress": [{"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}]}, []),
        ({"ingress": [{}]}, []),
        ({"ingress": [{"ports": [{"port": 80}]}, {"from": [], "ports": []}]}, []),
        ({"policyTypes": ["Egress"], "egress": [{"ports": [{"port": 80}]}]}, []),
        ({"policyTypes": ["Egress"], "ingress": [{"ports": [{"port": 80}]}]}, []),
    ],
)
async def test_network_policy_gets_a_warning_if_it_would_deny_an_incoming_call(api, spec, expected):
    policy = {"metadata": {"name": "p"}, "spec": {"podSelector": {}, **spec}}
    assert list_named_fields(await api("POST", f"{NETWORKING}/networkpolicies", policy)) == expected


POD_FIELDS: dict[str, JsonObject] = {
    "activeDeadlineSeconds": {"activeDeadlineSeconds": 60},
    "dnsConfig": {"dnsConfig": {"nameservers": ["192.0.2.1"]}},
    "hostAliases": {"hostAliases": [{"ip": "192.0.2.1", "hostnames": ["db"]}]},
    "hostname": {"hostname": "meter"},
    "hostnameOverride": {"hostnameOverride": "meter"},
    "readinessGates": {"readinessGates": [{"conditionType": "example.com/gate"}]},
    "schedulingGroup": {"schedulingGroup": {"podGroupName": "gang"}},
    "setHostnameAsFQDN": {"setHostnameAsFQDN": True},
    "subdomain": {"subdomain": "meters"},
    "volumes[data].persistentVolumeClaim.readOnly": {
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data", "readOnly": True}}]
    },
}
CONTAINER_FIELDS: dict[str, JsonObject] = {
    "args": {"args": ["--rate=10"]},
    "command": {"command": ["meter"]},
    "lifecycle": {"lifecycle": {"preStop": {"sleep": {"seconds": 1}}}},
    "livenessProbe": {"livenessProbe": PROBE},
    "readinessProbe": {"readinessProbe": PROBE},
    "startupProbe": {"startupProbe": PROBE},
    "restartPolicy": {"restartPolicy": "Never"},
    "terminationMessagePolicy": {"terminationMessagePolicy": "FallbackToLogsOnError"},
    "volumeDevices": {"volumeDevices": [{"name": "data", "devicePath": "/dev/data"}]},
    "workingDir": {"workingDir": "/data"},
    "volumeMounts[/data].readOnly": mount(readOnly=True),
    "volumeMounts[/data].subPath": mount(subPath="logs"),
    "volumeMounts[/data].subPathExpr": mount(subPathExpr="$(POD)"),
}


@pytest.mark.parametrize("path", POD_FIELDS)
async def test_field_of_a_pod_gets_a_warning_only_with_a_module(api, path):
    assert list_named_fields(await api("POST", PODS, build_pod(**POD_FIELDS[path]))) == [f"spec.{path}"]
    assert list_warnings(await api("POST", PODS, build_pod(PLACEHOLDER, name="q", **POD_FIELDS[path]))) == []


@pytest.mark.parametrize("path", CONTAINER_FIELDS)
async def test_field_of_a_container_gets_a_warning_only_with_a_module(api, path):
    response = await api("POST", PODS, build_pod(ECHO, CONTAINER_FIELDS[path], **CLAIM))
    assert list_named_fields(response) == [f"spec.containers[c].{path}"]
    response = await api("POST", PODS, build_pod(PLACEHOLDER, CONTAINER_FIELDS[path], name="q", **CLAIM))
    assert list_named_fields(response) == []


async def test_fields_with_one_remedy_share_a_warning(api):
    rules = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [1]}}]
    pod = build_pod(ECHO, {"restartPolicy": "Never", "restartPolicyRules": rules})
    assert list_warnings(await api("POST", PODS, pod)) == [
        "spec.containers[c].restartPolicy, spec.containers[c].restartPolicyRules: "
        "a board restarts a container only by its pod's policy; set that policy instead"
    ]
    corrected = await api("POST", PODS, build_pod(name="q", restartPolicy="OnFailure"))
    assert corrected.status == 201
    assert "restartPolicy" not in corrected.header("Warning")


async def test_probe_without_a_handler_gets_one_warning(api):
    assert list_warnings(await api("POST", PODS, build_pod(ECHO, {"livenessProbe": {}}))) == [
        "spec.containers[c].livenessProbe: before 0.2, a board runs no probes, so a started pod is Ready; "
        "remove the probe, or use --firmware 0.2 for newer boards"
    ]


@DEFAULT_AND_STRICT
async def test_defaults_and_fields_that_are_only_documented_get_no_warning(api):
    container = {"args": [], "lifecycle": {}, "terminationMessagePolicy": "File", "tty": True, **mount(readOnly=False)}
    pod = build_pod(ECHO, container, **CLAIM, setHostnameAsFQDN=False, dnsConfig={}, securityContext={"runAsUser": 1})
    assert list_warnings(await api("POST", PODS, pod)) == []


@DEFAULT_AND_STRICT
async def test_module_without_the_wasm_scheme_counts_only_in_strict_mode(cluster, api):
    module = b64encode(b"\0asm\1\0\0\0\7\x0c\1\x08k32_tick\0\0").decode()
    embedded = build_pod("registry.example/echo:1", {"args": ["-v"]})
    inline = objects.with_metadata(
        build_pod("meter", {"args": ["-v"]}, name="q"), annotations={"kube32.io/wasm-base64": module}
    )
    expected = ["spec.containers[c].args"] if cluster.options.strict else []
    assert list_named_fields(await api("POST", PODS, embedded)) == expected
    assert list_named_fields(await api("POST", PODS, inline)) == expected
    assert list_named_fields(await api("POST", PODS, build_pod(PLACEHOLDER, {"args": ["-v"]}, name="r"))) == []


def build_service(**spec: Any) -> tuple[str, JsonObject]:
    return SERVICES, {"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}], **spec}}


STRICT_FIELDS = [
    ("immutable", f"{CORE}/configmaps", {"metadata": {"name": "c"}, "immutable": True}),
    ("immutable", f"{CORE}/secrets", {"metadata": {"name": "s"}, "immutable": True}),
    ("binaryData", f"{CORE}/configmaps", {"metadata": {"name": "c"}, "binaryData": {"a": "AA=="}}),
    ("spec.externalIPs", *build_service(externalIPs=["192.0.2.1"])),
    ("spec.externalName", *build_service(type="ExternalName", externalName="example.com")),
    ("spec.internalTrafficPolicy", *build_service(internalTrafficPolicy="Local")),
    ("spec.ports[80].nodePort", *build_service(type="NodePort", ports=[{"port": 80, "nodePort": 30080}])),
    ("spec.publishNotReadyAddresses", *build_service(publishNotReadyAddresses=True)),
    ("spec.sessionAffinity", *build_service(sessionAffinity="ClientIP")),
    ("spec.trafficDistribution", *build_service(trafficDistribution="PreferSameZone")),
]


@DEFAULT_AND_STRICT
@pytest.mark.parametrize(("field", "path", "obj"), STRICT_FIELDS, ids=[field for field, _, _ in STRICT_FIELDS])
async def test_field_gets_a_warning_only_in_strict_mode(cluster, api, field, path, obj):
    assert list_named_fields(await api("POST", path, obj)) == ([field] if cluster.options.strict else [])


@STRICT
async def test_strict_mode_accepts_the_remedies_and_the_defaults_quietly(api):
    config_map = {**objects.config_map("c", a="text"), "immutable": False}
    assert list_warnings(await api("POST", f"{CORE}/configmaps", config_map)) == []
    assert list_warnings(await api("POST", *build_service(type="NodePort"))) == []


@STRICT
async def test_server_logs_the_warning_about_an_immutable_secret(api, caplog):
    await api("POST", f"{CORE}/secrets", {"metadata": {"name": "s"}, "immutable": True})
    assert "immutable: kube32 still accepts changes" in caplog.text


async def test_workloads_get_the_warning_about_their_templates(api):
    template = objects.pod_template("w", **SETTINGS)
    job = objects.job("w", objects.pod_template("w", restartPolicy="Never", **SETTINGS))
    expected = ["spec.template.spec.volumes[settings].configMap"]
    assert list_named_fields(await api("POST", DEPLOYMENTS, objects.deployment("w", template=template))) == expected
    assert list_named_fields(await api("POST", DAEMONSETS, objects.workload("w", template=template))) == expected
    assert list_named_fields(await api("POST", JOBS, job)) == expected


async def test_pod_of_a_workload_gets_no_warning(api):
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "w", "uid": "1"}
    pod = objects.with_metadata(build_pod(**SETTINGS), ownerReferences=[owner])
    assert list_warnings(await api("POST", PODS, pod)) == []


@DEFAULT_AND_STRICT
@pytest.mark.parametrize("kind", ["Pod", "Deployment"])
async def test_object_that_is_sent_back_or_labeled_gets_no_warning(api, kind):
    pod = build_pod(ECHO, {"args": ["-v"], **beside_requests({GPIO: "1"})}, **SETTINGS)
    collection, name, obj = (PODS, "p", pod) if kind == "Pod" else (DEPLOYMENTS, "d", build_deployment(pod))
    assert len(list_warnings(await api("POST", collection, obj))) == 3
    path = f"{collection}/{name}"
    stored = (await api("GET", path)).json()
    del stored["metadata"]["resourceVersion"]  # A controller may update the status meanwhile.
    assert list_warnings(await api("PUT", path, stored)) == []
    assert list_warnings(await api.merge_patch(path, {"metadata": {"labels": {"a": "b"}}})) == []


async def test_only_the_first_server_side_apply_gets_the_warning(api):
    request = ("PATCH", f"{PODS}/p?fieldManager=test", build_pod(ECHO, beside_requests({GPIO: "1"})))
    first = await api(*request, Content_Type="application/apply-patch+yaml")
    assert list_named_fields(first) == [f"spec.containers[c].resources.limits[{GPIO}]"]
    assert list_named_fields(await api(*request, Content_Type="application/apply-patch+yaml")) == []


async def test_patch_gets_a_warning_about_a_field_that_defaulting_drops(api):
    await api("POST", DEPLOYMENTS, build_deployment(build_pod()))
    response = await api.merge_patch(
        f"{DEPLOYMENTS}/d", {"spec": {"template": {"spec": POD_FIELDS["schedulingGroup"]}}}
    )
    assert list_named_fields(response) == ["spec.template.spec.schedulingGroup"]


async def test_update_names_only_the_volume_that_it_adds(api):
    await api("POST", DEPLOYMENTS, build_deployment(build_pod(**SETTINGS)))
    volumes = [{"name": "cache", "emptyDir": {}}, *SETTINGS["volumes"]]
    response = await api.merge_patch(f"{DEPLOYMENTS}/d", {"spec": {"template": {"spec": {"volumes": volumes}}}})
    assert list_named_fields(response) == ["spec.template.spec.volumes[cache].emptyDir"]


@pytest.mark.parametrize("kind", ["Pod", "Deployment"])
async def test_change_from_a_placeholder_to_a_module_names_the_fields_that_now_matter(api, kind):
    async def set_image(image: str) -> list[str]:
        patch = [{"op": "replace", "path": f"/{spec}/containers/0/image".replace(".", "/"), "value": image}]
        return list_named_fields(await api("PATCH", path, patch, Content_Type="application/json-patch+json"))

    pod = build_pod(PLACEHOLDER, {"args": ["-v"], "readinessProbe": PROBE}, **SETTINGS)
    await api("POST", PODS, pod)
    await api("POST", DEPLOYMENTS, build_deployment(pod))
    path, spec = (f"{PODS}/p", "spec") if kind == "Pod" else (f"{DEPLOYMENTS}/d", "spec.template.spec")
    assert await set_image(ECHO) == [f"{spec}.containers[c].args", f"{spec}.containers[c].readinessProbe"]
    assert await set_image("wasm://embedded/irremote") == []


@MIXED_FLEET
async def test_move_from_a_linux_node_to_a_board_names_the_volume(api):
    await api("POST", DEPLOYMENTS, build_deployment(build_pod(PLACEHOLDER, **SETTINGS)))
    patch = {"spec": {"template": {"spec": {"nodeSelector": {HOSTNAME: "generic-0"}}}}}
    response = await api.merge_patch(f"{DEPLOYMENTS}/d", patch)
    assert list_named_fields(response) == ["spec.template.spec.volumes[settings].configMap"]


@MIXED_FLEET
@pytest.mark.parametrize(
    ("pod", "is_warned"),
    [
        pytest.param(build_pod(PLACEHOLDER), False, id="anywhere"),
        pytest.param(build_pod(PLACEHOLDER, nodeName="linux-0"), False, id="named Linux node"),
        pytest.param(build_pod(PLACEHOLDER, nodeName="generic-0"), True, id="named board"),
        pytest.param(build_pod(PLACEHOLDER, nodeSelector={HOSTNAME: "generic-0"}), True, id="selected board"),
        pytest.param(build_pod(PLACEHOLDER, nodeSelector={"bay": "none"}), False, id="no node yet"),
        pytest.param(build_pod(PLACEHOLDER, {"resources": {"limits": {GPIO: "1"}}}), True, id="hardware"),
        pytest.param(build_pod(), True, id="module anywhere"),
        pytest.param(build_pod(nodeSelector={"bay": "none"}), True, id="module with no node yet"),
        pytest.param(build_pod(nodeSelector={"kubernetes.io/os": "linux"}), False, id="module on Linux"),
        pytest.param(
            build_pod(PLACEHOLDER, nodeSelector={HOSTNAME: "generic-0", "bay": "none"}),
            False,
            id="board matches only one key",
        ),
        pytest.param(
            build_pod(nodeSelector={HOSTNAME: "linux-0", "bay": "none"}), True, id="Linux node matches only one key"
        ),
    ],
)
async def test_pod_in_a_mixed_fleet_gets_a_warning_if_it_is_meant_for_a_board(api, pod, is_warned):
    response = await api("POST", PODS, {**pod, "spec": pod["spec"] | SETTINGS})
    assert list_named_fields(response) == (["spec.volumes[settings].configMap"] if is_warned else [])


@MIXED_FLEET
async def test_node_name_that_a_job_drops_does_not_keep_its_module_off_the_boards(api):
    template = objects.pod_template("j", **build_pod(nodeName="linux-0", restartPolicy="Never", **SETTINGS)["spec"])
    assert "volumes[settings]" in (await api("POST", JOBS, objects.job("j", template))).header("Warning")


@pytest.mark.parametrize("cluster", [{"nodes": 0}], indirect=True)
async def test_empty_fleet_counts_as_boards(cluster, api):
    assert (await cluster.client.list(NODES)).items == []
    assert list_warnings(await api("POST", PODS, build_pod(**SETTINGS))) == [VOLUME_WARNING]


@DEFAULT_AND_STRICT
async def test_rejected_write_gets_no_warning(api):
    pod = build_pod(ECHO, beside_requests({GPIO: "1"}), **SETTINGS)
    invalid = await api("POST", PODS, {**pod, "spec": pod["spec"] | {"restartPolicy": "Often"}})
    assert (invalid.status, invalid.header("Warning")) == (422, "")
    await api("POST", PODS, pod)
    repeated = await api("POST", PODS, pod)
    assert (repeated.status, repeated.header("Warning")) == (409, "")


@STRICT
async def test_write_that_a_board_has_no_room_for_gets_no_warning(api):
    response = await api("POST", PODS, build_pod(ECHO, {"args": ["x" * 65536]}))
    assert (response.status, response.header("Warning")) == (500, "")


@DEFAULT_AND_STRICT
@pytest.mark.parametrize(
    "spec",
    [
        None,
        [],
        "text",
        {"containers": []},
        {"containers": [None]},
        {"containers": [{"args": "a", "resources": {"limits": []}}]},
        {"containers": [{"name": "c", "image": ECHO, "env": [None], "volumeMounts": [{}]}], "volumes": [None]},
        {"containers": [{"name": "c", "image": ECHO}], "volumes": {"a": 1}, "schedulingGroup": 1},
    ],
)
async def test_malformed_pod_spec_gets_a_client_error(api: RawConnection, spec):
    pod = await api("POST", PODS, {"metadata": {"name": "p"}, "spec": spec})
    assert pod.status in (400, 422)
    template = {"metadata": {"labels": {"app": "d"}}, "spec": spec}
    assert (await api("POST", DEPLOYMENTS, objects.deployment("d", template=template))).status in (400, 422)


def test_handle_gets_the_warning_from_create_apply_and_patch():
    with Cluster(clock="virtual") as cluster:
        request_log = get_engine(cluster).history.log_requests()
        cluster.create(build_pod(name="created", **SETTINGS))
        (warning,) = request_log.pop_warnings()
        assert warning.endswith(VOLUME_WARNING)
        cluster.apply(build_pod(name="applied", **SETTINGS))
        assert request_log.pop_warnings() == [f"pod/applied: {VOLUME_WARNING}"]
        cluster.apply(build_deployment(build_pod()))
        cluster.patch("deployment/d", {"spec": {"template": {"spec": SETTINGS}}})
        cluster.advance("1m")
        (warning,) = request_log.pop_warnings()
        assert warning.startswith("deployment/d: spec.template.spec.volumes[settings].configMap: ")


# Kestrel previews bare pods without a copy of the cluster, and so without the hook.
@pytest.mark.parametrize("cluster", [{}, {"profile": "kestrel"}], ids=["kube32", "kestrel"], indirect=True)
@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"volumes": [{"name": "cache"}]}, "spec.volumes[cache].emptyDir"),
        (POD_FIELDS["hostname"], "spec.hostname"),
        (POD_FIELDS["schedulingGroup"], "spec.schedulingGroup"),
    ],
)
async def test_preview_shows_the_warning_and_places_the_pod(api, spec, field):
    pod = build_pod(ECHO, {"resources": {"limits": {"memory": "16Ki"}}}, **spec)
    status = (await api("POST", PREVIEWS, {"spec": {"objects": [pod]}})).json()["status"]
    (warning,) = status["warnings"]
    assert warning.startswith(f"Pod/p: {field}: ")
    assert status["placements"][0]["node"]


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_preview_of_a_file_keeps_its_exit_code(tmp_path, run_cli, profile):
    pod = build_pod("app:1", {"resources": {"limits": {"memory": "16Ki"}}}, volumes=[{"name": "cache"}])
    (tmp_path / "pod.json").write_text(json.dumps(pod))
    result = run_cli("preview", "-f", tmp_path / "pod.json", "--nodes", "2", "--profile", profile)
    assert result.exit_code == 0
    assert "spec.volumes[cache].emptyDir: " in result.stderr
