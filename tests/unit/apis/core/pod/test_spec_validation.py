"""Tests for pod-level validation: resource claims, placement, operating systems and annotations."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import pod_manifest, with_metadata
from tests.support.pod_validation import annotated_pod, pod_errors
from tests.support.strategies import create_errors, create_valid, create_warnings, fields_of, run_create, update_errors
from tests.support.validation_messages import BAD_IP

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
SECCOMP = "seccomp.security.alpha.kubernetes.io/pod"
APP_ARMOR = "container.apparmor.security.beta.kubernetes.io/c"
COST = "controller.kubernetes.io/pod-deletion-cost"

CASES: list[tuple[JsonObject, list[str]]] = [
    (
        {"resourceClaims": [{"name": "a"}, {"name": "a", "resourceClaimName": "x", "resourceClaimTemplateName": "y"}]},
        [
            'spec.resourceClaims[0]: Invalid value: {"Name":"a","ResourceClaimName":null,"ResourceClaimTemplateName":'
            "null}: must specify one of: `resourceClaimName`, `resourceClaimTemplateName`",
            'spec.resourceClaims[1].name: Duplicate value: "a"',
            'spec.resourceClaims[1]: Invalid value: {"Name":"a","ResourceClaimName":"x","ResourceClaimTemplateName":'
            '"y"}: at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified',
        ],
    ),
    ({"os": {"name": ""}}, ["spec.os.name: Required value"]),
    (
        {"os": {"name": "beos"}},
        ['spec.os: Unsupported value: "beos": supported values: "linux", "windows"'],
    ),
    (
        {"os": {"name": "windows"}, "hostPID": True, "hostIPC": False, "securityContext": {"runAsUser": 1}},
        [
            "spec.hostPID: Forbidden: cannot be set for a windows pod",
            "spec.securityContext.runAsUser: Forbidden: cannot be set for a windows pod",
        ],
    ),
    (
        {"os": {"name": "linux"}, "securityContext": {"windowsOptions": {"runAsUserName": "u"}}},
        ["spec.securityContext.windowsOptions: Forbidden: windows options cannot be set for a linux pod"],
    ),
    (
        {"securityContext": {"windowsOptions": {"hostProcess": True}}},
        ["spec.hostNetwork: Invalid value: false: hostNetwork must be true if pod contains any hostProcess containers"],
    ),
    (
        {"securityContext": {"seLinuxChangePolicy": "MountOption"}},
        ['spec.securityContext.seLinuxChangePolicy: Unsupported value: "MountOption": supported values: "Recursive"'],
    ),
    (
        {"overhead": {"cpu": "-1"}},
        ['spec.overhead.limits[cpu]: Invalid value: "-1": must be greater than or equal to 0'],
    ),
    (
        {"resources": {"limits": {"ephemeral-storage": "1"}}},
        [
            'spec.resources.limits[ephemeral-storage]: Unsupported value: "ephemeral-storage": supported values: '
            '"cpu", "hugepages-", "memory"'
        ],
    ),
    (
        {"topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "z", "whenUnsatisfiable": "DoNotSchedule"}] * 2},
        ['spec.topologySpreadConstraints[0].{topologyKey, whenUnsatisfiable}: Duplicate value: "{z, DoNotSchedule}"'],
    ),
    (
        {"tolerations": [{"key": "k", "operator": "Gt", "value": "1"}]},
        ['spec.tolerations[0].operator: Unsupported value: "Gt": supported values: "Equal", "Exists", "Lt", "Gt"'],
    ),
    (
        {"restartPolicy": "Odd"},
        ['spec.restartPolicy: Unsupported value: "Odd": supported values: "Always", "OnFailure", "Never"'],
    ),
    (
        {"dnsPolicy": "None"},
        ["spec.dnsConfig: Required value: must provide `dnsConfig` when `dnsPolicy` is None"],
    ),
    (
        {"activeDeadlineSeconds": 0},
        ["spec.activeDeadlineSeconds: Invalid value: 0: must be between 1 and 2147483647, inclusive"],
    ),
    ({"hostname": "a.b"}, ['spec.hostname: Invalid value: "a.b": must not contain dots']),
    (
        {"tolerations": [{"operator": "Equal"}, {"key": "k", "tolerationSeconds": 1}]},
        [
            'spec.tolerations[0].operator: Invalid value: "Equal": operator must be Exists when `key` is empty, which '
            'means "match all values and all keys"',
            "spec.tolerations[1].effect: Invalid value: \"\": effect must be 'NoExecute' when `tolerationSeconds` is "
            "set",
        ],
    ),
    (
        {"topologySpreadConstraints": [{"maxSkew": 0, "topologyKey": "z", "whenUnsatisfiable": "DoNotSchedule"}]},
        ["spec.topologySpreadConstraints[0].maxSkew: Invalid value: 0: must be greater than zero"],
    ),
    (
        {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": []}}}},
        [
            "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms: Required "
            "value: must have at least one node selector term"
        ],
    ),
    (
        {"volumes": [{"name": "a", "emptyDir": {}, "hostPath": {"path": "/"}}, {"name": "a", "secret": {}}]},
        [
            "spec.volumes[0].hostPath: Forbidden: may not specify more than 1 volume type",
            "spec.volumes[1].secret.secretName: Required value",  # invalid volumes do not count as duplicates
        ],
    ),
    (
        {"volumes": [{"name": "a", "configMap": {"name": "c", "items": [{"key": "k", "path": "../x"}]}}]},
        ["spec.volumes[0].configMap.items[0].path: Invalid value: \"../x\": must not contain '..'"],
    ),
    (
        {"initContainers": [{"name": "c", "image": "i", "readinessProbe": {"exec": {"command": ["x"]}}}]},
        [
            'spec.initContainers[0].name: Duplicate value: "c"',
            "spec.initContainers[0].readinessProbe: Forbidden: may not be set for init containers without "
            "restartPolicy=Always",
        ],
    ),
    (
        {"nodeName": "n", "schedulingGates": [{"name": "g"}]},
        ["spec.nodeName: Forbidden: cannot be set until all schedulingGates have been cleared"],
    ),
    (
        {"shareProcessNamespace": True, "hostPID": True},
        [
            "spec.securityContext.shareProcessNamespace: Invalid value: true: ShareProcessNamespace and HostPID cannot "
            "both be enabled"
        ],
    ),
    (
        {"resources": {"requests": {"cpu": "1"}, "limits": {"cpu": "500m"}}},
        ['spec.resources.requests: Invalid value: "1": must be less than or equal to cpu limit of 500m'],
    ),
]


@pytest.mark.parametrize(("spec", "expected"), CASES)
def test_invalid_pod_spec_errors_match_upstream(spec: JsonObject, expected: list[str]) -> None:
    assert pod_errors(**spec) == expected


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({COST: "-5"}, []),
        ({COST: "+5"}, [f'metadata.annotations[{COST}]: Invalid value: "+5": must be a 32bit integer']),
        ({COST: "007"}, [f'metadata.annotations[{COST}]: Invalid value: "007": must be a 32bit integer']),
        ({SECCOMP: "odd"}, [f'metadata.annotations.{SECCOMP}: Invalid value: "odd": must be a valid seccomp profile']),
        (
            {SECCOMP: "localhost/../x"},
            [f"metadata.annotations.{SECCOMP}: Invalid value: \"../x\": must not contain '..'"],
        ),
        (
            {APP_ARMOR: "odd"},
            [f'metadata.annotations[{APP_ARMOR}]: Invalid value: "odd": invalid AppArmor profile name: "odd"'],
        ),
        (
            {f"{APP_ARMOR}x": "unconfined"},
            [f'metadata.annotations[{APP_ARMOR}x]: Invalid value: "cx": container not found'],
        ),
    ],
)  # fmt: skip
def test_well_known_annotations_are_validated(annotations: dict[str, str], expected: list[str]) -> None:
    assert create_errors(annotated_pod(annotations)) == expected


def test_security_profile_annotations_must_match_fields() -> None:
    body = annotated_pod({SECCOMP: "unconfined"}, securityContext={"seccompProfile": {"type": "RuntimeDefault"}})
    assert create_errors(body) == [
        "spec.securityContext.seccompProfile.type: Forbidden: seccomp type in annotation and field must match"
    ]
    profile = {"type": "Localhost", "localhostProfile": "b"}
    body = annotated_pod({APP_ARMOR: "localhost/a"}, {"securityContext": {"appArmorProfile": profile}})
    assert create_errors(body) == [
        "spec.containers[0].securityContext.appArmorProfile.localhostProfile: Forbidden: apparmor profile in "
        "annotation and field must match"
    ]


def test_apparmor_warning_accompanies_errors_and_is_omitted_if_field_is_set() -> None:
    _, errors, warnings = run_create(annotated_pod({APP_ARMOR: "invalid"}))
    assert (len(errors), len(warnings)) == (1, 1)
    body = annotated_pod({APP_ARMOR: "unconfined"})
    body["spec"]["containers"][0]["securityContext"] = {"appArmorProfile": {"type": "Unconfined"}}
    assert create_warnings(body) == []


def test_apparmor_annotation_is_copied_to_field_with_warning() -> None:
    created, errors, warnings = run_create(annotated_pod({APP_ARMOR: "localhost/a"}))
    assert not errors
    assert created["spec"]["containers"][0]["securityContext"]["appArmorProfile"] == {
        "type": "Localhost",
        "localhostProfile": "a",
    }
    assert warnings == [
        f'metadata.annotations[{APP_ARMOR}]: deprecated since v1.30; use the "appArmorProfile" field instead'
    ]


def test_update_allows_existing_invalid_deletion_cost() -> None:
    old = create_valid(pod_manifest())
    old["metadata"]["annotations"] = {COST: "high"}
    body = annotated_pod({COST: "high", "a": "b"})
    assert update_errors(old, body) == []
    assert len(set(update_errors(create_valid(pod_manifest()), body))) == 1


def test_apparmor_annotations_are_immutable() -> None:
    old = create_valid(annotated_pod({APP_ARMOR: "unconfined"}))
    messages = update_errors(old, annotated_pod({APP_ARMOR: "runtime/default"}))
    assert f"metadata.annotations[{APP_ARMOR}]: Forbidden: may not remove or update AppArmor annotations" in messages


def test_label_keys_are_merged_into_selectors() -> None:
    """Keys that are missing from the pod's labels are ignored."""
    constraint = {"maxSkew": 1, "topologyKey": "z", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {}}
    term = {"topologyKey": "z", "labelSelector": {"matchLabels": {"x": "y"}}, "mismatchLabelKeys": ["app"]}
    body = pod_manifest(
        topologySpreadConstraints=[{**constraint, "matchLabelKeys": ["app", "missing"]}],
        affinity={"podAntiAffinity": {REQUIRED: [term]}},
    )
    body["metadata"]["labels"] = {"app": "web"}
    created = create_valid(body)
    spread, anti = (
        created["spec"]["topologySpreadConstraints"][0],
        created["spec"]["affinity"]["podAntiAffinity"][REQUIRED][0],
    )
    assert spread["labelSelector"]["matchExpressions"] == [{"key": "app", "operator": "In", "values": ["web"]}]
    assert anti["labelSelector"] == {
        "matchLabels": {"x": "y"},
        "matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}],
    }


def test_match_label_key_cannot_also_be_in_selector() -> None:
    term = {"topologyKey": "z", "labelSelector": {"matchLabels": {"app": "web"}}, "matchLabelKeys": ["app"]}
    body = with_metadata(pod_manifest(affinity={"podAffinity": {REQUIRED: [term]}}), labels={"app": "web"})
    assert create_errors(body) == [
        f'spec.affinity.podAffinity.{REQUIRED}[0][0]: Invalid value: "app": exists in both matchLabelKeys and '
        "labelSelector"
    ]


def test_pod_level_requests_default_from_containers_and_limits() -> None:
    created = create_valid(
        pod_manifest({"resources": {"requests": {"cpu": "100m"}}}, resources={"limits": {"cpu": "1", "memory": "1Gi"}})
    )
    assert created["spec"]["resources"]["requests"] == {"cpu": "100m", "memory": "1Gi"}


def test_pod_level_requests_must_cover_init_containers() -> None:
    init_containers = [{"name": "a", "image": "i", "resources": {"requests": {"cpu": "2"}}}]
    assert pod_errors(initContainers=init_containers, resources={"requests": {"cpu": "1"}}) == [
        'spec.resources.requests[cpu]: Invalid value: "1": must be greater than or equal to aggregate container '
        "requests of 2"
    ]


def test_hostname_override_is_validated() -> None:
    assert pod_errors(hostnameOverride="a.b") == []
    assert fields_of(pod_errors(hostnameOverride="a" * 65)) == ["spec.hostnameOverride"]
    assert pod_errors(hostnameOverride="", hostNetwork=True, setHostnameAsFQDN=True)[:2] == [
        "spec.hostnameOverride: Forbidden: may not be specified when setHostnameAsFQDN is true",
        "spec.hostnameOverride: Forbidden: may not be specified when hostNetwork is true",
    ]


def test_user_namespace_forbids_host_namespaces_and_devices() -> None:
    devices = [{"name": "v", "devicePath": "/d"}]
    container = {"name": "c", "image": "i", "volumeDevices": devices}
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "x"}}]
    assert pod_errors(hostUsers=False, hostNetwork=True, hostIPC=True, containers=[container], volumes=volumes) == [
        "spec.hostNetwork: Forbidden: when `hostUsers` is false",
        "spec.HostIPC: Forbidden: when `hostUsers` is false",
        "spec.containers[0].volumeDevices: Forbidden: when `hostUsers` is false",
    ]


def test_only_sidecar_init_containers_may_restart_on_resize() -> None:
    policies = [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]
    first = {"name": "first", "image": "i", "resizePolicy": policies}
    assert pod_errors(initContainers=[{**first, "restartPolicy": "Always"}]) == []
    assert pod_errors(initContainers=[first]) == [
        'spec.initContainers[0].resizePolicy[0].restartPolicy: Invalid value: "RestartContainer": must not be set to '
        "'RestartContainer' for non-sidecar initContainers"
    ]


@pytest.mark.parametrize(
    ("address", "reason"),
    [
        ("10.0.0.1", ""),
        ("fe80::1", ""),
        ("10.0.0.256", BAD_IP),
        ("fe80::1%eth0", BAD_IP),
        ("010.001.001.001", "must not have leading 0s"),
        ("::ffff:10.0.0.1", "must not be an IPv4-mapped IPv6 address"),
    ],
)
def test_nameserver_ips_are_validated_strictly(address: str, reason: str) -> None:
    path = "spec.dnsConfig.nameservers[0]"
    expected = [f'{path}: Invalid value: "{address}": {reason}'] if reason else []
    assert pod_errors(dnsConfig={"nameservers": [address]}) == expected
