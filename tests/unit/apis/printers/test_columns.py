"""Test the table columns and cells of each kind."""

from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.tables import build_row_template, render_row_prefix
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.printers import _BY_KIND, get_columns
from tests.support.strategies import builtin_object, resource_type_of, true_conditions

NOW = 1_767_225_600.0  # 2026-01-01T00:00:00Z
HOUR_AGO = "2025-12-31T23:00:00Z"


def row(group: str, kind: str, obj: JsonObject) -> JsonObject:
    """Render the table row of an object named x that was created an hour ago."""
    metadata = {"name": "x", "creationTimestamp": HOUR_AGO, **obj.get("metadata", {})}
    template = build_row_template(get_columns(group, kind), {**obj, "metadata": metadata})
    actual: JsonObject = orjson.loads(render_row_prefix(template, NOW) + b"null}")
    return actual


def cells(kind: str, **obj: Any) -> list[Any]:
    actual: list[Any] = row(resource_type_of(builtin_object(kind)).group, kind, obj)["cells"]
    return actual


def column_definitions(group: str, kind: str) -> list[tuple[str, str, str, int]]:
    return [(c.name, c.type, c.format, c.priority) for c in get_columns(group, kind).definitions]


def test_pod_column_definitions_match_upstream() -> None:
    assert column_definitions("", "Pod") == [
        ("Name", "string", "name", 0),
        ("Ready", "string", "", 0),
        ("Status", "string", "", 0),
        ("Restarts", "string", "", 0),
        ("Age", "string", "", 0),
        ("IP", "string", "", 1),
        ("Node", "string", "", 1),
        ("Nominated Node", "string", "", 1),
        ("Readiness Gates", "string", "", 1),
    ]


def test_column_types_match_upstream() -> None:
    actual = [column[1] for column in column_definitions("apps", "ReplicaSet")[:5]]
    assert actual == ["string", "integer", "integer", "integer", "string"]
    assert [column[1] for column in column_definitions("apps", "Deployment")[:5]] == ["string"] * 5
    assert column_definitions("", "Event")[-1] == ("Name", "string", "name", 1)
    assert column_definitions("batch", "CronJob")[3] == ("Suspend", "boolean", "", 0)


@pytest.mark.parametrize(
    ("group", "kind"), [("", "LimitRange"), ("rbac.authorization.k8s.io", "Role"), ("x", "Unheard")]
)
def test_kinds_without_printer_get_default_columns(group: str, kind: str) -> None:
    assert column_definitions(group, kind) == [("Name", "string", "name", 0), ("Created At", "date", "", 0)]
    assert row(group, kind, {})["cells"] == ["x", HOUR_AGO]


@pytest.mark.parametrize(("group", "kind"), sorted(_BY_KIND))
def test_empty_object_has_cell_for_every_column(group: str, kind: str) -> None:
    """Bookmarks are printed too, and have only a resourceVersion."""
    columns = get_columns(group, kind)
    extra = 1 if kind == "IPAddress" else 0  # Upstream sends an age without a column.
    assert len(columns.cells({"metadata": {"resourceVersion": "1"}})) == len(columns.definitions) + extra
    assert all(column.description for column in columns.definitions)


def running(**fields: Any) -> JsonObject:
    return {"name": "a", "ready": True, "restartCount": 0, "state": {"running": {}}, **fields}


def waiting(reason: str, **fields: Any) -> JsonObject:
    return {"name": "a", "ready": False, "restartCount": 0, "state": {"waiting": {"reason": reason}}, **fields}


def terminated(code: int, **fields: Any) -> JsonObject:
    return {"name": "a", "ready": False, "restartCount": 0, "state": {"terminated": {"exitCode": code, **fields}}}


ONE_CONTAINER: JsonObject = {"containers": [{"name": "a"}]}
INIT: JsonObject = {"initContainers": [{"name": "a"}, {"name": "i"}], "containers": [{"name": "c"}]}
SIDECAR: JsonObject = {"initContainers": [{"name": "a", "restartPolicy": "Always"}], "containers": [{"name": "c"}]}
LAST_STATE = {"lastState": {"terminated": {"exitCode": 1, "finishedAt": "2025-12-31T23:50:00Z"}}}


COMPLETED = terminated(0, reason="Completed")


def pod_summary(spec: JsonObject, **status: Any) -> list[str]:
    """Return the cells Ready, Status and Restarts."""
    return cells("Pod", spec=spec, status=status)[1:4]


@pytest.mark.parametrize(
    ("phase", "containers", "expected"),
    [
        ("Pending", [waiting("ContainerCreating")], ["0/1", "ContainerCreating", "0"]),
        ("Running", [running()], ["1/1", "Running", "0"]),
        ("Running", [running(ready=False)], ["0/1", "Running", "0"]),
        ("Running", [running(restartCount=3, **LAST_STATE)], ["1/1", "Running", "3 (10m ago)"]),
        ("Running", [running(restartCount=3)], ["1/1", "Running", "3"]),
        (
            "Running",
            [waiting("CrashLoopBackOff", restartCount=7, **LAST_STATE)],
            ["0/1", "CrashLoopBackOff", "7 (10m ago)"],
        ),
        ("Succeeded", [COMPLETED], ["0/1", "Completed", "0"]),
        ("Failed", [terminated(1, reason="Error")], ["0/1", "Error", "0"]),
        ("Failed", [terminated(137, reason="OOMKilled")], ["0/1", "OOMKilled", "0"]),
        ("Failed", [terminated(3)], ["0/1", "ExitCode:3", "0"]),
        ("Failed", [terminated(137, signal=9)], ["0/1", "Signal:9", "0"]),
        # The first container that has a reason determines the status.
        ("Running", [running(), waiting("ErrImagePull")], ["1/2", "ErrImagePull", "0"]),
        ("Running", [waiting("CrashLoopBackOff"), waiting("ErrImagePull")], ["0/2", "CrashLoopBackOff", "0"]),
        # One has completed, and another still runs or has failed.
        ("Running", [COMPLETED, running()], ["1/2", "NotReady", "0"]),
        ("Failed", [COMPLETED, terminated(1, reason="Error")], ["0/2", "Error", "0"]),
    ],
)
def test_pod_row_shows_readiness_status_and_restarts(
    phase: str, containers: list[JsonObject], expected: list[str]
) -> None:
    assert pod_summary({"containers": [{}] * len(containers)}, phase=phase, containerStatuses=containers) == expected


def test_pod_without_container_statuses_shows_phase_or_reason() -> None:
    assert pod_summary(ONE_CONTAINER) == ["0/1", "", "0"]
    assert pod_summary(ONE_CONTAINER, phase="Pending") == ["0/1", "Pending", "0"]
    assert pod_summary(ONE_CONTAINER, phase="Failed", reason="Evicted") == ["0/1", "Evicted", "0"]
    gated = {"type": "PodScheduled", "status": "False", "reason": "SchedulingGated"}
    assert pod_summary(ONE_CONTAINER, phase="Pending", conditions=[gated]) == ["0/1", "SchedulingGated", "0"]


def test_ready_pod_with_completed_container_shows_running() -> None:
    status = {"phase": "Running", "containerStatuses": [COMPLETED, running()], **true_conditions("Ready")}
    assert pod_summary({"containers": [{"name": "a"}, {"name": "b"}]}, **status) == ["1/2", "Running", "0"]


@pytest.mark.parametrize(
    ("containers", "expected"),
    [
        ([running(ready=False)], ["0/1", "Init:0/2", "0"]),
        ([terminated(0), waiting("PodInitializing", name="i")], ["0/1", "Init:1/2", "0"]),
        ([waiting("CrashLoopBackOff", restartCount=4, **LAST_STATE)], ["0/1", "Init:CrashLoopBackOff", "4 (10m ago)"]),
        ([terminated(1, reason="Error")], ["0/1", "Init:Error", "0"]),
        ([terminated(2)], ["0/1", "Init:ExitCode:2", "0"]),
        ([terminated(137, signal=9)], ["0/1", "Init:Signal:9", "0"]),
    ],
)
def test_initializing_pod_shows_progress_or_failure(containers: list[JsonObject], expected: list[str]) -> None:
    assert pod_summary(INIT, phase="Pending", initContainerStatuses=containers) == expected


def test_restarts_of_completed_init_containers_are_not_counted() -> None:
    finished = [COMPLETED | {"restartCount": 2}, terminated(0) | {"name": "i"}]
    summary = pod_summary(INIT, phase="Running", initContainerStatuses=finished, containerStatuses=[running(name="c")])
    assert summary == ["1/1", "Running", "0"]


def test_sidecar_counts_as_a_container_once_started() -> None:
    summary = pod_summary(SIDECAR, phase="Pending", initContainerStatuses=[running(started=False)])
    assert summary == ["0/2", "Init:0/1", "0"]
    sidecar, main = running(started=True, restartCount=2, **LAST_STATE), running(name="c", restartCount=1)
    summary = pod_summary(SIDECAR, phase="Running", initContainerStatuses=[sidecar], containerStatuses=[main])
    assert summary == ["2/2", "Running", "3 (10m ago)"]


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"phase": "Running", "containerStatuses": [running()]}, "Terminating"),
        ({"phase": "Running", "reason": "NodeLost"}, "Unknown"),
        ({"phase": "Succeeded"}, "Succeeded"),
    ],
)
def test_deleted_pod_shows_terminating_unless_lost_or_finished(status: JsonObject, expected: str) -> None:
    assert cells("Pod", metadata={"deletionTimestamp": HOUR_AGO}, spec=ONE_CONTAINER, status=status)[2] == expected


def test_pod_wide_columns_show_ip_node_and_gates() -> None:
    assert cells("Pod", spec=ONE_CONTAINER)[4:] == ["60m", "<none>", "<none>", "<none>", "<none>"]
    spec = {**ONE_CONTAINER, "nodeName": "n", "readinessGates": [{"conditionType": "a/b"}, {"conditionType": "c/d"}]}
    conditions = [{"type": "a/b", "status": "True"}, {"type": "c/d", "status": "False"}]
    status = {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}], "nominatedNodeName": "m", "conditions": conditions}
    assert cells("Pod", spec=spec, status=status)[4:] == ["60m", "10.0.0.1", "n", "m", "1/2"]


def test_finished_pod_row_has_completed_condition() -> None:
    assert "conditions" not in row("", "Pod", {"status": {"phase": "Running"}})
    done = row("", "Pod", {"status": {"phase": "Succeeded"}})["conditions"]
    assert done == [
        {"type": "Completed", "status": "True", "reason": "Succeeded", "message": "The pod has completed successfully."}
    ]
    failed = row("", "Pod", {"status": {"phase": "Failed"}})["conditions"]
    assert failed == [{"type": "Completed", "status": "True", "reason": "Failed", "message": "The pod failed."}]


def ready(status: str) -> JsonObject:
    return {"conditions": [{"type": "MemoryPressure", "status": "False"}, {"type": "Ready", "status": status}]}


def test_node_row_shows_status_roles_and_system_info() -> None:
    info = {
        "kubeletVersion": "v1.36.2",
        "osImage": "Debian 12",
        "kernelVersion": "6.1.0",
        "architecture": "amd64",
        "containerRuntimeVersion": "containerd://1.7.0",
    }
    addresses = [
        {"type": "Hostname", "address": "h"},
        {"type": "InternalIP", "address": "10.0.0.1"},
        {"type": "ExternalIP", "address": "34.1.2.3"},
    ]
    labels = {
        "node-role.kubernetes.io/etcd": "",
        "node-role.kubernetes.io/control-plane": "",
        "kubernetes.io/role": "w",
    }
    status = {**ready("True"), "nodeInfo": info, "addresses": addresses}
    assert cells("Node", metadata={"labels": labels}, status=status)[1:] == [
        "Ready",
        "control-plane,etcd,w",
        "60m",
        "v1.36.2",
        "10.0.0.1",
        "34.1.2.3",
        "Debian 12",
        "6.1.0 (amd64)",
        "containerd://1.7.0",
    ]
    bare = ["Unknown", "<none>", "60m", "", "<none>", "<none>", "<unknown>", "<unknown>", "<unknown>"]
    assert cells("Node")[1:] == bare
    assert cells("Node", status=ready("False"))[1] == "NotReady"
    assert cells("Node", status=ready("Unknown"))[1] == "NotReady"
    assert cells("Node", spec={"unschedulable": True}, status=ready("True"))[1] == "Ready,SchedulingDisabled"


TEMPLATE = {"spec": {"containers": [{"name": "app", "image": "nginx:1"}, {"name": "side", "image": "box:2"}]}}
SELECTOR = {
    "matchLabels": {"b": "c", "app": "web"},
    "matchExpressions": [
        {"key": "x", "operator": "NotIn", "values": ["2", "1"]},
        {"key": "e", "operator": "Exists"},
        {"key": "d", "operator": "DoesNotExist"},
        {"key": "i", "operator": "In", "values": ["v"]},
    ],
}
SELECTOR_TEXT = "app=web,b=c,!d,e,i in (v),x notin (1,2)"


def test_workload_rows_show_replicas_images_and_selector() -> None:
    spec = {"replicas": 4, "selector": SELECTOR, "template": TEMPLATE}
    status = {"replicas": 5, "updatedReplicas": 3, "readyReplicas": 2, "availableReplicas": 1}
    wide = ["app,side", "nginx:1,box:2"]
    assert cells("Deployment", spec=spec, status=status)[1:] == ["2/4", 3, 1, "60m", *wide, SELECTOR_TEXT]
    assert cells("Deployment", spec={"replicas": 0})[1:] == ["0/0", 0, 0, "60m", "", "", ""]
    assert cells("ReplicaSet", spec=spec, status=status)[1:] == [4, 5, 2, "60m", *wide, SELECTOR_TEXT]
    assert cells("ReplicaSet")[1:] == [0, 0, 0, "60m", "", "", "<none>"]
    assert cells("StatefulSet", spec=spec, status=status)[1:] == ["2/4", "60m", *wide]
    controller = {"replicas": 1, "selector": {"b": "c", "a": "b"}, "template": TEMPLATE}
    assert cells("ReplicationController", spec=controller)[1:] == [1, 0, 0, "60m", *wide, "a=b,b=c"]


def test_daemonset_row_shows_counts_and_node_selector() -> None:
    status = {
        "desiredNumberScheduled": 5,
        "currentNumberScheduled": 4,
        "numberReady": 3,
        "updatedNumberScheduled": 2,
        "numberAvailable": 1,
    }
    template = {"spec": {"nodeSelector": {"b": "1", "a": "2"}, "containers": [{"name": "c", "image": "i"}]}}
    spec = {"template": template, "selector": {"matchLabels": {"k": "v"}}}
    actual = cells("DaemonSet", spec=spec, status=status)[1:]
    assert actual == [5, 4, 3, 2, 1, "a=2,b=1", "60m", "c", "i", "k=v"]
    assert cells("DaemonSet")[6] == "<none>"


@pytest.mark.parametrize(
    ("spec", "status", "expected"),
    [
        ({"completions": 5}, {"startTime": HOUR_AGO, "succeeded": 1}, ["Running", "1/5", "60m"]),
        ({}, {}, ["Running", "0/1", ""]),
        ({"parallelism": 3}, {}, ["Running", "0/1 of 3", ""]),
        (
            {"completions": 3},
            {
                "startTime": "2024-01-01T00:00:00Z",
                "completionTime": "2024-01-01T00:05:30Z",
                "succeeded": 3,
                **true_conditions("SuccessCriteriaMet", "Complete"),
            },
            ["Complete", "3/3", "5m30s"],
        ),
        ({}, true_conditions("FailureTarget", "Failed"), ["Failed", "0/1", ""]),
        ({}, true_conditions("FailureTarget"), ["FailureTarget", "0/1", ""]),
        ({}, true_conditions("Suspended"), ["Suspended", "0/1", ""]),
        ({}, {"conditions": [{"type": "Suspended", "status": "False"}]}, ["Running", "0/1", ""]),
    ],
)
def test_job_row_shows_status_completions_and_duration(
    spec: JsonObject, status: JsonObject, expected: list[str]
) -> None:
    assert cells("Job", spec=spec, status=status)[1:4] == expected


def test_deleted_job_shows_terminating_unless_complete() -> None:
    deleting = {"deletionTimestamp": HOUR_AGO}
    assert cells("Job", metadata=deleting)[1] == "Terminating"
    complete = true_conditions("Complete")
    assert cells("Job", metadata=deleting, status=complete)[1] == "Complete"


def test_cronjob_row_shows_schedule_and_activity() -> None:
    job = {"spec": {"template": TEMPLATE}}
    spec = {"schedule": "* * * * *", "timeZone": "Etc/UTC", "suspend": False, "jobTemplate": job}
    status = {"active": [{}, {}], "lastScheduleTime": "2025-12-31T23:59:30Z"}
    wide = ["app,side", "nginx:1,box:2", "<none>"]
    expected = ["* * * * *", "Etc/UTC", "False", 2, "30s", "60m", *wide]
    assert cells("CronJob", spec=spec, status=status)[1:] == expected
    actual = cells("CronJob", spec={"schedule": "@daily", "suspend": True})[1:6]
    assert actual == ["@daily", "<none>", "True", 0, "<none>"]
    assert cells("CronJob")[3] == "<unset>"


PORTS = [{"port": 80, "protocol": "TCP", "nodePort": 30080}, {"port": 53, "protocol": "UDP"}]


@pytest.mark.parametrize(
    ("spec", "ingress", "expected"),
    [
        (
            {"type": "ClusterIP", "clusterIPs": ["10.96.0.9"], "ports": PORTS},
            [],
            ["ClusterIP", "10.96.0.9", "<none>", "80:30080/TCP,53/UDP"],
        ),
        (
            {"type": "ClusterIP", "clusterIP": "None", "clusterIPs": ["None"]},
            [],
            ["ClusterIP", "None", "<none>", "<none>"],
        ),
        (
            {"type": "NodePort", "externalIPs": ["1.1.1.1", "2.2.2.2"]},
            [],
            ["NodePort", "<none>", "1.1.1.1,2.2.2.2", "<none>"],
        ),
        ({"type": "LoadBalancer"}, [], ["LoadBalancer", "<none>", "<pending>", "<none>"]),
        (
            {"type": "LoadBalancer"},
            [{"ip": "5.6.7.8"}, {"hostname": "lb.x"}],
            ["LoadBalancer", "<none>", "5.6.7.8,lb.x", "<none>"],
        ),
        (
            {"type": "LoadBalancer", "externalIPs": ["9.9.9.9"]},
            [{"ip": "5.6.7.8"}],
            ["LoadBalancer", "<none>", "5.6.7.8,9.9.9.9", "<none>"],
        ),
        ({"type": "ExternalName", "externalName": "db.x"}, [], ["ExternalName", "<none>", "db.x", "<none>"]),
    ],
)
def test_service_row_shows_ips_and_ports(spec: JsonObject, ingress: list[JsonObject], expected: list[str]) -> None:
    actual = cells(
        "Service", spec={**spec, "selector": {"c": "d", "a": "b"}}, status={"loadBalancer": {"ingress": ingress}}
    )
    assert actual[1:] == [*expected, "60m", "a=b,c=d"]


def test_endpoints_row_shows_first_three_addresses() -> None:
    addresses = [{"ip": f"10.1.1.{i}"} for i in range(1, 5)]
    many = [{"addresses": addresses, "ports": [{"port": 80}, {"port": 443}]}]
    assert cells("Endpoints", subsets=many)[1] == "10.1.1.1:80,10.1.1.2:80,10.1.1.3:80 + 5 more..."
    assert cells("Endpoints", subsets=[{"addresses": addresses[:2]}])[1] == "10.1.1.1,10.1.1.2"
    assert cells("Endpoints", subsets=[{"addresses": [{"ip": "fd::1"}], "ports": [{"port": 1}]}])[1] == "[fd::1]:1"
    assert cells("Endpoints", subsets=[{"notReadyAddresses": addresses, "ports": [{"port": 80}]}])[1] == ""
    assert cells("Endpoints")[1] == "<none>"


def test_endpoint_slice_row_shows_ports_and_addresses() -> None:
    endpoints = [{"addresses": [f"10.1.1.{i}"]} for i in range(1, 6)]
    ports = [{"name": "x", "port": 80}, {"name": "y"}, {}]
    actual = cells("EndpointSlice", addressType="IPv4", endpoints=endpoints, ports=ports)
    assert actual[1:4] == ["IPv4", "80,y,*", "10.1.1.1,10.1.1.2,10.1.1.3 + 2 more..."]
    assert cells("EndpointSlice", endpoints=[], ports=[])[2:4] == ["<unset>", "<unset>"]


@pytest.mark.parametrize(
    ("hosts", "expected"),
    [([], "*"), ([None], "*"), (["a", "b", "c"], "a,b,c"), (["a", None, "b", "c", None], "a,b,c + 2 more...")],
)
def test_ingress_row_shows_first_three_hosts(hosts: list[str | None], expected: str) -> None:
    rules = [{"host": host} if host else {} for host in hosts]
    assert cells("Ingress", spec={"rules": rules})[2] == expected


def test_networking_rows_show_spec_fields() -> None:
    spec = {"ingressClassName": "n", "tls": [{}]}
    actual = cells("Ingress", spec=spec, status={"loadBalancer": {"ingress": [{"ip": "1.2.3.4"}]}})
    assert actual[1:] == ["n", "*", "1.2.3.4", "80, 443", "60m"]
    assert cells("Ingress")[1:5] == ["<none>", "*", "", "80"]
    parameters = {"kind": "P", "name": "p", "apiGroup": "g.x"}
    actual = cells("IngressClass", spec={"controller": "c", "parameters": parameters})[1:3]
    assert actual == ["c", "P.g.x/p"]
    assert cells("NetworkPolicy", spec={"podSelector": {}})[1] == "<none>"
    parent = {"group": "", "resource": "services", "namespace": "default", "name": "kubernetes"}
    assert cells("IPAddress", spec={"parentRef": parent})[1] == "services/default/kubernetes"
    assert cells("ServiceCIDR", spec={"cidrs": ["10.96.0.0/16", "fd::/64"]})[1] == "10.96.0.0/16,fd::/64"


def test_config_namespace_and_quota_rows_show_summaries() -> None:
    assert cells("ConfigMap", data={"a": "", "b": ""}, binaryData={"c": ""}) == ["x", 3, "60m"]
    assert cells("Secret", type="Opaque", data={"a": ""}) == ["x", "Opaque", 1, "60m"]
    assert cells("ServiceAccount") == ["x", "60m"]
    assert cells("Namespace", status={"phase": "Active"}) == ["x", "Active", "60m"]
    quota = {"hard": {"pods": "4", "limits.cpu": "2", "cpu": "1"}, "used": {"pods": "1", "cpu": "500m"}}
    assert cells("ResourceQuota", status=quota)[1:3] == ["cpu: 500m/1, pods: 1/4", "limits.cpu: 0/2"]


def test_event_row_shows_object_source_and_count() -> None:
    event = {
        "firstTimestamp": HOUR_AGO,
        "lastTimestamp": "2025-12-31T23:59:55Z",
        "count": 4,
        "type": "Warning",
        "reason": "FailedScheduling",
        "message": " no room \n",
        "involvedObject": {"kind": "Pod", "name": "p", "fieldPath": "spec.containers{a}"},
        "source": {"component": "scheduler", "host": "h"},
    }
    expected = [
        "5s",
        "Warning",
        "FailedScheduling",
        "pod/p",
        "spec.containers{a}",
        "scheduler, h",
        "no room",
        "60m",
        4,
        "x",
    ]
    assert cells("Event", **event) == expected


def test_event_row_falls_back_to_event_time_and_series() -> None:
    event = {
        "eventTime": "2025-12-31T23:00:00.000000Z",
        "series": {"count": 9, "lastObservedTime": "2025-12-31T23:59:50.500000Z"},
        "regarding": {"kind": "Node"},
        "reportingController": "c",
        "reportingInstance": "i",
        "note": "n",
    }
    assert row("events.k8s.io", "Event", event)["cells"] == ["9s", "", "", "node", "", "c, i", "n", "60m", 9, "x"]
    single = {
        "eventTime": "2025-12-31T23:00:00.000000Z",
        "reportingComponent": "c",
        "involvedObject": {"kind": "A", "name": "b"},
    }
    actual = cells("Event", **single)
    assert (actual[0], actual[5], actual[7:9]) == ("60m", "c", ["60m", 1])


def test_volume_and_claim_rows_show_binding() -> None:
    spec = {
        "capacity": {"storage": "5Gi"},
        "accessModes": ["ReadWriteMany", "ReadWriteOnce"],
        "persistentVolumeReclaimPolicy": "Retain",
        "claimRef": {"namespace": "n", "name": "c"},
        "storageClassName": "slow",
        "volumeMode": "Filesystem",
    }
    actual = cells("PersistentVolume", spec=spec, status={"phase": "Bound"})
    assert actual[1:] == ["5Gi", "RWO,RWX", "Retain", "Bound", "n/c", "slow", "<unset>", "", "60m", "Filesystem"]
    claim = {"volumeName": "v", "storageClassName": "slow"}
    status = {"phase": "Bound", "capacity": {"storage": "5Gi"}, "accessModes": ["ReadWriteOncePod"]}
    actual = cells("PersistentVolumeClaim", spec=claim, status=status)
    assert actual[1:] == ["Bound", "v", "5Gi", "RWOP", "slow", "<unset>", "60m", "<unset>"]
    actual = cells("PersistentVolumeClaim", metadata={"deletionTimestamp": HOUR_AGO}, status={"phase": "Pending"})
    assert actual[1:5] == ["Terminating", "", "", ""]


def test_storage_class_row_marks_default_class() -> None:
    marked = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    actual = cells("StorageClass", metadata=marked, provisioner="p", allowVolumeExpansion=True)
    assert actual == ["x (default)", "p", "Delete", "Immediate", True, "60m"]
    actual = cells("StorageClass", reclaimPolicy="Retain", volumeBindingMode="WaitForFirstConsumer")
    assert actual[:5] == ["x", "", "Retain", "WaitForFirstConsumer", False]


def test_csi_driver_row_shows_capabilities() -> None:
    assert cells("CSIDriver")[1:7] == [True, False, False, "<unset>", False, "<none>"]
    spec = {
        "attachRequired": False,
        "tokenRequests": [{"audience": "a"}, {"audience": "b"}],
        "volumeLifecycleModes": ["Ephemeral"],
    }
    assert cells("CSIDriver", spec=spec)[1:7] == [False, False, False, "a,b", False, "Ephemeral"]


def test_resource_claim_row_shows_state() -> None:
    deleting = {"deletionTimestamp": HOUR_AGO}
    assert cells("ResourceClaim")[1] == "pending"
    assert cells("ResourceClaim", metadata=deleting)[1] == "deleted"
    status = {"allocation": {}, "reservedFor": [{}]}
    assert cells("ResourceClaim", metadata=deleting, status=status)[1] == "deleted,allocated,reserved"


def test_role_binding_row_groups_subjects_by_kind() -> None:
    subjects = [
        {"kind": "User", "name": "u"},
        {"kind": "Group", "name": "g"},
        {"kind": "ServiceAccount", "namespace": "n", "name": "s"},
        {"kind": "User", "name": "v"},
    ]
    actual = cells("RoleBinding", roleRef={"kind": "Role", "name": "r"}, subjects=subjects)
    assert actual == ["x", "Role/r", "60m", "u, v", "g", "n/s"]


def test_budget_priority_revision_and_lease_rows_show_key_fields() -> None:
    actual = cells("PodDisruptionBudget", spec={"minAvailable": 2}, status={"disruptionsAllowed": 1})
    assert actual == ["x", "2", "N/A", 1, "60m"]
    assert cells("PodDisruptionBudget", spec={"maxUnavailable": "50%"})[1:3] == ["N/A", "50%"]
    actual = cells("PriorityClass", value=-5, preemptionPolicy="Never")
    assert actual == ["x", -5, False, "60m", "Never"]
    owners = [
        {"kind": "Pod", "name": "p"},
        {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "controller": True},
    ]
    actual = cells("ControllerRevision", metadata={"ownerReferences": owners}, revision=3)[1:3]
    assert actual == ["daemonset.apps/d", 3]
    assert cells("Lease", spec={"holderIdentity": "h"}) == ["x", "h", "60m"]


def test_autoscaler_row_shows_targets_and_replicas() -> None:
    metrics = [
        {"type": "Resource", "resource": {"name": "cpu", "target": {"averageUtilization": 80}}},
        {"type": "Pods", "pods": {"target": {"averageValue": "10"}}},
        {"type": "Object", "object": {"target": {"value": "5"}}},
    ]
    current = [{"type": "Resource", "resource": {"current": {"averageUtilization": 20}}}]
    spec = {
        "scaleTargetRef": {"kind": "Deployment", "name": "d"},
        "maxReplicas": 4,
        "minReplicas": 1,
        "metrics": metrics,
    }
    actual = cells("HorizontalPodAutoscaler", spec=spec, status={"currentReplicas": 2, "currentMetrics": current})
    assert actual[1:] == ["Deployment/d", "cpu: 20%/80%, <unknown>/10 + 1 more...", "1", 4, 2, "60m"]
    old = {"targetCPUUtilizationPercentage": 50, "maxReplicas": 2}
    assert cells("HorizontalPodAutoscaler", spec=old)[2:4] == ["cpu: <unknown>/50%", "<unset>"]
    assert cells("HorizontalPodAutoscaler")[2] == "<none>"


def test_csr_row_shows_signer_and_condition() -> None:
    spec = {"signerName": "s", "username": "u", "expirationSeconds": 3600}
    status = {"conditions": [{"type": "Approved"}], "certificate": "QQ=="}
    actual = cells("CertificateSigningRequest", spec=spec, status=status)
    assert actual == ["x", "60m", "s", "u", "60m", "Approved,Issued"]
    assert cells("CertificateSigningRequest")[2:] == ["<none>", "", "<none>", "Pending"]


def test_admission_and_flow_control_rows_show_spec_fields() -> None:
    assert cells("MutatingWebhookConfiguration", webhooks=[{}, {}]) == ["x", 2, "60m"]
    policy = {"validations": [{}], "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}}
    assert cells("ValidatingAdmissionPolicy", spec=policy) == ["x", 1, "v1/ConfigMap", "60m"]
    for reference, expected in (
        ({"name": "p"}, "*/p"),
        ({"name": "p", "namespace": "n"}, "n/p"),
        (
            {"selector": {"matchLabels": {"a": "b"}}},
            "&LabelSelector{MatchLabels:map[string]string{a: b,},MatchExpressions:[]LabelSelectorRequirement{},}",
        ),
    ):
        assert cells("ValidatingAdmissionPolicyBinding", spec={"paramRef": reference})[2] == expected
    flow = {"matchingPrecedence": 9, "priorityLevelConfiguration": {"name": "l"}}
    dangling = {"conditions": [{"type": "Dangling", "status": "False"}]}
    actual = cells("FlowSchema", spec=flow, status=dangling)
    assert actual == ["x", "l", 9, "<none>", "60m", "False"]
    actual = cells("PriorityLevelConfiguration", spec={"type": "Exempt"})
    assert actual == ["x", "Exempt", "<none>", "<none>", "<none>", "<none>", "60m"]


def test_apiservice_row_shows_backend_and_availability() -> None:
    assert cells("APIService")[1:3] == ["Local", "Unknown"]
    service = {"service": {"namespace": "n", "name": "s"}}
    broken = {"conditions": [{"type": "Available", "status": "False", "reason": "R"}]}
    assert cells("APIService", spec=service, status=broken)[1:3] == ["n/s", "False (R)"]


def test_device_row_shows_the_i2c_address_behind_its_multiplexer() -> None:
    spec = {"driver": "rfid", "i2c": {"bus": 1, "address": "0x28", "mux": {"address": "0x70", "channel": 2}}}
    assert cells("Device", spec=spec, status={"nodeName": "n"})[:5] == ["x", "rfid", "n", "i2c1/0x70:2/0x28", "<none>"]
