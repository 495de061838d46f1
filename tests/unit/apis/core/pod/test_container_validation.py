"""Test the validation of containers."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.objects import pod_manifest
from tests.support.pod_validation import AT, pod_errors
from tests.support.strategies import create_valid
from tests.support.validation_messages import BAD_DNS_LABEL, BAD_NAME_PART

SECURITY_CONTEXT_JSON = (
    '{{"Capabilities":{capabilities},"Privileged":{privileged},"SELinuxOptions":null,"WindowsOptions":null,'
    '"RunAsUser":null,"RunAsGroup":null,"RunAsNonRoot":null,"ReadOnlyRootFilesystem":null,'
    '"AllowPrivilegeEscalation":false,"ProcMount":null,"SeccompProfile":null,"AppArmorProfile":null}}'
)
IN = {"operator": "In", "values": [1]}
NO_CLAIMS = "must be one of the names in pod.spec.resourceClaims which is empty"


CASES: list[tuple[JsonObject, list[str]]] = [
    (
        {"restartPolicyRules": [{"action": "Restart", "exitCodes": IN}]},
        [f"{AT}.restartPolicy: Required value: must specify restartPolicy when restart rules are used"],
    ),
    (
        {"restartPolicy": "Sometimes"},
        [f'{AT}.restartPolicy: Unsupported value: "Sometimes": supported values: "Always", "Never", "OnFailure"'],
    ),
    (
        {"restartPolicy": "Never", "restartPolicyRules": [{"action": "Stop"}, {"action": "Restart", "exitCodes": {}}]},
        [
            f'{AT}.restartPolicyRules[0].action: Unsupported value: "Stop": supported values: "Restart", '
            '"RestartAllContainers"',
            f"{AT}.restartPolicyRules[0].exitCodes: Required value: must be specified",
            f'{AT}.restartPolicyRules[1].exitCodes.operator: Unsupported value: "": supported values: "In", "NotIn"',
        ],
    ),
    (
        {"restartPolicy": "Never", "restartPolicyRules": [{"action": "Restart", "exitCodes": IN}] * 21},
        [f"{AT}.restartPolicyRules: Too many: 21: must have at most 20 items"],
    ),
    (
        {"env": [{"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "V", "path": "../f", "key": "a=b"}}}]},
        [
            f'{AT}.env[0].valueFrom.fileKeyRef.key: Invalid value: "a=b": a valid environment variable name must '
            "consist only of printable ASCII characters other than '='",
            f'{AT}.env[0].valueFrom.fileKeyRef.volumeName: Invalid value: "V": {BAD_DNS_LABEL}',
            f"{AT}.env[0].valueFrom.fileKeyRef.path: Invalid value: \"../f\": must not contain '..'",
            f'{AT}.env[0].valueFrom.fileKeyRef.volumeName: Not found: "V"',
        ],
    ),
    (
        {"resources": {"claims": [{"name": "gpu"}, {}]}},
        [f'{AT}.resources.claims[0]: Not found: "gpu": {NO_CLAIMS}', f"{AT}.resources.claims[1]: Required value"],
    ),
    (
        {"resources": {"requests": {"requests.hugepages-2Mi": "2Mi"}}},
        [
            f'{AT}.resources.requests[requests.hugepages-2Mi]: Invalid value: "requests.hugepages-2Mi": must be a '
            "standard resource for containers"
        ],
    ),
    (
        {"resources": {"limits": {"hugepages-2Mi": "3Mi", "cpu": "1"}}},
        [
            f'{AT}.resources.limits[hugepages-2Mi]: Invalid value: "3Mi": 3Mi is not positive integer multiple of '
            "hugepages-2Mi",
            f'{AT}.resources.requests[hugepages-2Mi]: Invalid value: "3Mi": 3Mi is not positive integer multiple of '
            "hugepages-2Mi",
        ],
    ),
    (
        {"securityContext": {"allowPrivilegeEscalation": False, "privileged": True}},
        [
            f"{AT}.securityContext: Invalid value: "
            f"{SECURITY_CONTEXT_JSON.format(capabilities='null', privileged='true')}: cannot set "
            "`allowPrivilegeEscalation` to false and `privileged` to true"
        ],
    ),
    (
        {"securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"add": ["CAP_SYS_ADMIN"]}}},
        [
            f"{AT}.securityContext: Invalid value: "
            + SECURITY_CONTEXT_JSON.format(capabilities='{"Add":["CAP_SYS_ADMIN"],"Drop":null}', privileged="null")
            + ": cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN"
        ],
    ),
    (
        {"securityContext": {"seccompProfile": {"type": "RuntimeDefault", "localhostProfile": "x"}, "runAsUser": -1}},
        [
            f"{AT}.securityContext.runAsUser: Invalid value: -1: must be between 0 and 2147483647, inclusive",
            f'{AT}.securityContext.seccompProfile.localhostProfile: Invalid value: {{"Type":"RuntimeDefault",'
            '"LocalhostProfile":"x"}: can only be set when seccomp type is Localhost',
        ],
    ),
    (
        {"securityContext": {"appArmorProfile": {"type": "Localhost", "localhostProfile": ""}}},
        [
            f"{AT}.securityContext.appArmorProfile.localhostProfile: Required value: must be set when AppArmor type is "
            "Localhost"
        ],
    ),
    (
        {"securityContext": {"windowsOptions": {"gmsaCredentialSpec": "", "runAsUserName": "a\\b\\c"}}},
        [
            f'{AT}.securityContext.windowsOptions.gmsaCredentialSpec: Invalid value: "": gmsaCredentialSpec cannot be '
            "an empty string",
            f'{AT}.securityContext.windowsOptions.runAsUserName: Invalid value: "a\\\\b\\\\c": runAsUserName cannot '
            "contain more than one backslash",
        ],
    ),
    ({"image": ""}, [f"{AT}.image: Required value"]),
    ({"image": " i"}, [f'{AT}.image: Invalid value: " i": must not have leading or trailing whitespace']),
    (
        {"imagePullPolicy": "Sometimes"},
        [f'{AT}.imagePullPolicy: Unsupported value: "Sometimes": supported values: "Always", "IfNotPresent", "Never"'],
    ),
    ({"ports": [{"containerPort": 0}]}, [f"{AT}.ports[0].containerPort: Required value"]),
    (
        {"ports": [{"containerPort": 70000}]},
        [f"{AT}.ports[0].containerPort: Invalid value: 70000: must be between 1 and 65535, inclusive"],
    ),
    (
        {"ports": [{"containerPort": 1, "hostPort": 5}, {"containerPort": 2, "hostPort": 5}]},
        [f'{AT}.ports[1].hostPort: Duplicate value: "TCP//5"'],
    ),
    (
        {"ports": [{"containerPort": 1, "name": "x1"}, {"containerPort": 2, "name": "x1"}]},
        [f'{AT}.ports[1].name: Duplicate value: "x1"'],
    ),
    (
        {"env": [{"name": "a=b"}]},
        [
            f'{AT}.env[0].name: Invalid value: "a=b": a valid environment variable name must consist only of printable '
            "ASCII characters other than '='"
        ],
    ),
    (
        {"env": [{"name": "A", "valueFrom": {}}]},
        [
            f'{AT}.env[0].valueFrom: Invalid value: "": must specify one of: `fieldRef`, `resourceFieldRef`, '
            "`configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
        ],
    ),
    (
        {"env": [{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "spec.bogus"}}}]},
        [
            f'{AT}.env[0].valueFrom.fieldRef.fieldPath: Invalid value: "spec.bogus": error converting fieldPath: '
            "field label not supported: spec.bogus"
        ],
    ),
    (
        {"env": [{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['a b']"}}}]},
        [f'{AT}.env[0].valueFrom.fieldRef: Invalid value: "a b": {BAD_NAME_PART}'],
    ),
    ({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}, [f'{AT}.volumeMounts[0].name: Not found: "v"']),
    (
        {"resources": {"requests": {"cpu": "2"}, "limits": {"cpu": "1"}}},
        [f'{AT}.resources.requests: Invalid value: "2": must be less than or equal to cpu limit of 1'],
    ),
    (
        {"resources": {"requests": {"example.com/gpu": "2"}}},
        [f"{AT}.resources.limits: Required value: Limit must be set for non overcommitable resources"],
    ),
    (
        {"resources": {"limits": {"esp32.io/gpio": "500m"}}},
        [
            f'{AT}.resources.limits[esp32.io/gpio]: Invalid value: "500m": must be an integer',
            f'{AT}.resources.requests[esp32.io/gpio]: Invalid value: "500m": must be an integer',
        ],
    ),
    ({"livenessProbe": {}}, [f"{AT}.livenessProbe: Required value: must specify a handler type"]),
    (
        {"startupProbe": {"tcpSocket": {"port": "x y"}}},
        [
            f'{AT}.startupProbe.tcpSocket.port: Invalid value: "x y": must contain only alpha-numeric characters '
            "(a-z, 0-9), and hyphens (-)"
        ],
    ),
    (
        {"lifecycle": {"preStop": {"sleep": {"seconds": 31}}}},
        [
            f"{AT}.lifecycle.preStop.sleep: Invalid value: 31: must be non-negative and less than "
            "terminationGracePeriodSeconds (30)"
        ],
    ),
    (
        {"securityContext": {"runAsUser": -1, "procMount": "Odd"}},
        [
            f"{AT}.securityContext.runAsUser: Invalid value: -1: must be between 0 and 2147483647, inclusive",
            f'{AT}.securityContext.procMount: Unsupported value: "Odd": supported values: "Default", "Unmasked"',
        ],
    ),
    ({"lifecycle": {"preStop": {"sleep": {"seconds": 30}}, "postStart": {"sleep": {"seconds": 0}}}}, []),
    ({"ports": [{"containerPort": 1, "hostPort": 5}, {"containerPort": 1, "hostPort": 5, "protocol": "UDP"}]}, []),
    ({"readinessProbe": {"grpc": {"port": 1}, "successThreshold": 2}}, []),
    (
        {"livenessProbe": {"grpc": {"port": 1}, "successThreshold": 2, "terminationGracePeriodSeconds": 0}},
        [
            f"{AT}.livenessProbe.terminationGracePeriodSeconds: Invalid value: 0: must be greater than 0",
            f"{AT}.livenessProbe.successThreshold: Invalid value: 2: must be 1",
        ],
    ),
]


@pytest.mark.parametrize(("container", "expected"), CASES)
def test_container_fields_are_validated(container: JsonObject, expected: list[str]) -> None:
    assert pod_errors(container) == expected


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("", "runAsUserName cannot be an empty string"),
        ("a\tb", "runAsUserName cannot contain control characters"),
        ("\\user", "runAsUserName's Domain doesn't match the NetBios nor the DNS format"),
        ("DOMAIN\\", "runAsUserName's User cannot be empty"),
        ("u" * 105, "runAsUserName's User length must not be longer than 104 characters"),
        ("..", "runAsUserName's User cannot contain only periods or spaces"),
        ("a@b", "runAsUserName's User cannot contain the following characters: \"/\\:;|=,+*?<>@[]"),
        ("DOMAIN\\user", ""),
        ("user", ""),
    ],
)
def test_windows_run_as_user_name_is_validated(name: str, reason: str) -> None:
    errors = pod_errors({"securityContext": {"windowsOptions": {"runAsUserName": name}}})
    assert [text.partition(": Invalid value: ")[2].partition(": ")[2] for text in errors] == (
        [reason] if reason else []
    )


def test_file_key_ref_requires_empty_dir_volume() -> None:
    def validate(**source: Any) -> list[str]:
        reference = {"volumeName": "v", "path": "f", "key": "K"}
        variable = {"name": "A", "valueFrom": {"fileKeyRef": reference}}
        return pod_errors({"env": [variable]}, volumes=[{"name": "v", **source}])

    assert validate(emptyDir={}) == []
    assert validate(configMap={"name": "c"}) == [
        f'{AT}.env[0].valueFrom.fileKeyRef.volumeName: Invalid value: "v": referenced volume must be of type emptyDir'
    ]


def test_duplicate_and_unknown_resource_claims_are_rejected() -> None:
    claims = [{"name": "a", "resourceClaimName": "x"}]

    def validate(*used: JsonObject) -> list[str]:
        return pod_errors({"resources": {"claims": list(used)}}, resourceClaims=claims)

    whole, part = {"name": "a"}, {"name": "a", "request": "r"}
    assert validate(part, {"name": "a", "request": "s"}) == []
    assert validate(part, part) == [f'{AT}.resources.claims[1]: Duplicate value: "a/r"']
    assert validate(part, whole) == [f'{AT}.resources.claims[1]: Duplicate value: "a"']
    assert validate(whole, part) == [f'{AT}.resources.claims[1]: Duplicate value: "a"']
    assert validate({"name": "b"}) == [
        f'{AT}.resources.claims[0]: Not found: "b": must be one of the names in pod.spec.resourceClaims: a'
    ]


def test_ephemeral_containers_have_no_ports_probes_or_resources() -> None:
    """Errors follow the Go struct's field order, not the order in the request."""
    debug = {
        "lifecycle": {"preStop": {"exec": {"command": ["x"]}}},
        "name": "d",
        "image": "i",
        "livenessProbe": {"exec": {"command": ["x"]}},
        "resources": {"requests": {"cpu": "1"}},
        "ports": [{"containerPort": 1}],
    }
    message = "Forbidden: cannot be set for an Ephemeral Container"
    fields = ("ports", "resources", "livenessProbe", "lifecycle")
    assert pod_errors(ephemeralContainers=[debug]) == [
        *(f"spec.ephemeralContainers[0].{field}: {message}" for field in fields),
        "spec.ephemeralContainers: Forbidden: cannot be set on create",
    ]


def test_feature_gated_fields_are_dropped() -> None:
    body = pod_manifest({"lifecycle": {"stopSignal": "SIGHUP"}}, schedulingGroup={"podGroupName": "g"})
    body["spec"]["volumes"] = [{"name": "v", "projected": {"sources": [{"clusterTrustBundle": {"path": "p"}}]}}]
    created = create_valid(body)
    assert "lifecycle" not in created["spec"]["containers"][0]
    assert "schedulingGroup" not in created["spec"]
    assert created["spec"]["volumes"][0]["projected"]["sources"] == [{}]
