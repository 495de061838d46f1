"""Read-only commands of each kubectl version. Unexpected output on stderr fails the test."""

import json

import pytest

from kube32_sim.version import KUBERNETES, KUBERNETES_MINOR
from tests.support.manifests import LINUX_POD, start_pod
from tests.support.text import rows, section
from tests.support.waiting import WAIT_TIMEOUT, Stopwatch

pytestmark = pytest.mark.slow


def test_version_and_discovery_commands_describe_the_server(kubectl, full_server):
    result = kubectl.run("version", "-o", "json")
    versions = json.loads(result.stdout)
    assert versions["clientVersion"]["minor"] == str(kubectl.minor)
    assert versions["serverVersion"]["gitVersion"].startswith(KUBERNETES)
    skew = "exceeds the supported minor version skew"
    assert (skew in result.stderr) == (abs(kubectl.minor - KUBERNETES_MINOR) > 1)
    assert len(result.stderr.splitlines()) <= 1

    resources = {(line["NAME"], line["APIVERSION"]): line for line in rows(kubectl("api-resources"))}
    assert resources["deployments", "apps/v1"]["SHORTNAMES"] == "deploy"
    assert resources["nodes", "v1"]["NAMESPACED"] == "false"
    wide = rows(kubectl("api-resources", "-o", "wide", "--api-group=batch"))
    assert [line["NAME"] for line in wide] == ["cronjobs", "jobs"]
    assert "patch" in wide[0]["VERBS"]
    assert {"v1", "apps/v1", "batch/v1"} <= set(kubectl("api-versions").split())
    assert full_server.url in kubectl("cluster-info")
    assert kubectl("get", "--raw", "/readyz") == "ok"


def test_auth_commands_report_admin_permissions(kubectl):
    assert kubectl("auth", "can-i", "create", "deployments") == "yes\n"
    assert "*.*" in kubectl("auth", "can-i", "--list")
    if kubectl.minor >= 28:
        assert "system:masters" in kubectl("auth", "whoami")


def test_get_supports_output_formats_and_selectors(kubectl, namespace):
    start_pod(kubectl, LINUX_POD)
    kubectl("create", "configmap", "settings", "--from-literal=a=b")
    assert rows(kubectl("get", "pods"))[0]["STATUS"] == "Running"
    assert rows(kubectl("get", "pods", "-o", "wide", "--show-labels"))[0]["LABELS"] == "app=blinky"
    assert kubectl("get", "pod/blinky", "-o", "name") == "pod/blinky\n"
    assert "\n  name: blinky\n" in kubectl("get", "pod/blinky", "-o", "yaml")
    assert "managedFields" not in kubectl("get", "pod/blinky", "-o", "yaml")
    assert kubectl.get_field("pods", ".items[*].spec.containers[*].name") == "led"
    columns = "custom-columns=N:.metadata.name,I:.spec.containers[0].image"
    assert kubectl("get", "pods", "-o", columns).split() == ["N", "I", "blinky", "blinky:1.0"]
    listed = kubectl.json("get", "pods,configmaps")["items"]
    assert {("Pod", "blinky"), ("ConfigMap", "settings")} <= {(i["kind"], i["metadata"]["name"]) for i in listed}
    everywhere = kubectl("get", "pods", "-A", "--no-headers", "--chunk-size=1", "--sort-by=.metadata.name")
    assert f"{namespace} " in everywhere
    assert "pod/blinky" in kubectl("get", "all", "-o", "name")
    for option, value, matches in [("-l", "app=blinky", True), ("-l", "app notin (blinky)", False),
                                 ("--field-selector", "status.phase=Running", True),
                                 ("--field-selector", "status.phase!=Running", False)]:  # fmt: skip
        assert (kubectl("get", "pods", option, value, "-o", "name") == "pod/blinky\n") is matches, (option, value)
    assert kubectl.stderr_of("get", "pods", "-l", "app=none") == f"No resources found in {namespace} namespace.\n"
    assert kubectl("get", "pods", "none", "--ignore-not-found") == ""
    assert kubectl.fails("get", "pod/none") == 'Error from server (NotFound): pods "none" not found\n'
    assert kubectl.fails("get", "blinkies") == 'error: the server doesn\'t have a resource type "blinkies"\n'
    assert "Unable to find" in kubectl.fails("get", "pods", "--field-selector", "spec.image=a")


def test_get_watch_streams_changes(kubectl):
    with kubectl.streaming("get", "pods", "-w") as lines:
        start_pod(kubectl, LINUX_POD)
        lines.wait_for(lambda line: "Running" in line and "1/1" in line, "running pod")
        kubectl("delete", "pod", "blinky", "--wait=false")
        lines.wait_for(lambda line: line.startswith("blinky") and "Terminating" in line, "terminating pod")
    assert lines.seen[0].split() == ["NAME", "READY", "STATUS", "RESTARTS", "AGE"]
    with kubectl.streaming("get", "configmaps", "--watch-only", "--output-watch-events", "-o", "name") as lines:
        created = 0

        def is_added_config_map(line: str) -> bool:
            return "configmap/" in line and "ADDED" in line

        # --watch-only skips objects from its initial list, so keep creating objects until one appears.
        stopwatch = Stopwatch()
        while not lines.seen and not stopwatch.reached(WAIT_TIMEOUT):
            created += 1
            kubectl("create", "configmap", f"later-{created}")
            lines.poll(is_added_config_map)
    assert lines.seen, f"none of {created} new ConfigMaps was shown"


SUPPORTED_OBJECTS = """
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: keeper}}
- {apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {a: b}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a: b}}
- apiVersion: v1
  kind: Service
  metadata: {name: web}
  spec: {selector: {app: web}, ports: [{port: 80}]}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    replicas: 2
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec: {containers: [{name: web, image: "web:1", ports: [{containerPort: 80}]}]}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent}
  spec:
    selector: {matchLabels: {app: agent}}
    template:
      metadata: {labels: {app: agent}}
      spec: {containers: [{name: agent, image: "agent:1"}]}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: once}
  spec:
    completions: 1
    template:
      metadata: {annotations: {sim.kube32.io/run-seconds: "600"}}
      spec: {restartPolicy: Never, containers: [{name: once, image: "once:1"}]}
- apiVersion: v1
  kind: ResourceQuota
  metadata: {name: few}
  spec: {hard: {pods: "20"}}
- apiVersion: v1
  kind: LimitRange
  metadata: {name: small}
  spec: {limits: [{type: Container, default: {memory: 20Mi}, defaultRequest: {memory: 10Ki}}]}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: one}
  spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: reader}
  rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: readers}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader}
  subjects: [{kind: ServiceAccount, name: keeper}]
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata: {name: turn}
  spec: {holderIdentity: keeper}
"""
STORED_ONLY = """
apiVersion: v1
kind: List
items:
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: door}
  spec:
    rules:
    - host: web.example
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: wall}
  spec: {podSelector: {}, policyTypes: [Ingress]}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: disk}
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: web}
  spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: often}
  spec:
    schedule: "* * * * *"
    jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: "a:1"}]}}}}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: store}
  spec:
    serviceName: store
    selector: {matchLabels: {app: store}}
    template: {metadata: {labels: {app: store}}, spec: {containers: [{name: a, image: "a:1"}]}}
"""
ENDPOINTS_WARNING = "Warning: v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice\n"


def test_describe_prints_details_of_common_kinds(kubectl, namespace):
    kubectl("create", "-f", "-", stdin=SUPPORTED_OBJECTS)
    warnings = kubectl.stderr_of("create", "-f", "-", stdin=STORED_ONLY).splitlines()
    assert warnings
    assert all(line.startswith("Warning: kube32-sim stores ") for line in warnings), warnings
    kubectl("rollout", "status", "deployment/web")
    expected = {
        "sa/keeper": "keeper", "secret/key": "1 bytes", "configmap/settings": "Data\n====\na:",
        "deployment/web": "2 desired | 2 updated | 2 total | 2 available", "daemonset/agent": "Desired Number",
        "job/once": "Completions:", "quota/few": "pods", "limitrange/small": "10Ki", "pdb/one": "Min available:",
        "role/reader": "pods", "rolebinding/readers": "ServiceAccount  keeper", "lease/turn": "keeper",
        "networkpolicy/wall": "Allowing ingress traffic", "pvc/disk": "Pending", "hpa/web": "Deployment/web",
        "cronjob/often": "* * * * *", "statefulset/store": "app=store", f"ns/{namespace}": "Resource Quotas",
    }  # fmt: skip
    text = kubectl("describe", *expected)
    assert [resource for resource, fragment in expected.items() if fragment not in text] == []
    assert "Controlled By:  " in kubectl("describe", "pods")
    for resource, fragment in (("service", "10.96."), ("ingress", "web.example")):
        result = kubectl.run("describe", resource)
        assert fragment in result.stdout
        assert set(result.stderr.splitlines(True)) <= ({ENDPOINTS_WARNING} if kubectl.minor < 31 else set())
    kubectl("delete", "pvc/disk")  # The claim is unused, so PVC protection does not block deletion.
    node = kubectl("describe", "node", "linux-0")
    assert f"{namespace} " in section(node, "Non-terminated Pods")


def test_explain_prints_field_documentation(kubectl):
    for path, fragment in {
        "pod": "Pod is a collection of containers", "deployment.spec.replicas": "Number of desired pods",
        "hpa --api-version=autoscaling/v2": "autoscaling", "service.spec.ports": "The list of ports",
        "networkpolicy.spec.ingress.from": "podSelector", "crd.spec": "versions",
    }.items():  # fmt: skip
        assert fragment in kubectl("explain", *path.split()), path
    recursive = kubectl("explain", "deployment", "--recursive")
    assert "ephemeralContainers" in recursive
    assert "timeoutSeconds" in recursive
    assert kubectl.fails("explain", "pod.spec.none").splitlines()[-1] == 'error: field "none" does not exist'
    assert "the server doesn't have a resource type" in kubectl.fails("explain", "blinky")
    if kubectl.minor >= 27:
        assert kubectl("explain", "pod.spec", "--output=plaintext-openapiv2").startswith("KIND:     Pod")


def test_logs_and_events_are_available_for_running_pod(kubectl):
    start_pod(kubectl, LINUX_POD)
    assert kubectl("logs", "blinky") == "LED on\nLED off\n"
    assert kubectl("logs", "blinky", "-c", "led", "--tail=1") == "LED off\n"
    assert kubectl("logs", "-l", "app=blinky", "--prefix", "--tail=1") == "[pod/blinky/led] LED off\n"
    with kubectl.streaming("logs", "-f", "blinky") as lines:
        lines.wait_for(lambda line: line == "LED off", "last line")
    assert "Scheduled" in kubectl("get", "events", "--field-selector", "involvedObject.name=blinky")
    if kubectl.minor >= 26:
        assert "Scheduled" in kubectl("events", "--for", "pod/blinky")


def test_top_lists_pods_and_nodes(kubectl):
    start_pod(kubectl, LINUX_POD)
    assert [row["NAME"] for row in rows(kubectl("top", "pods"))] == ["blinky"]
    assert rows(kubectl("top", "nodes"))[0]["CPU(cores)"].endswith("m")


@pytest.mark.parametrize("resource", ["nodes", "namespaces"])
def test_cluster_scoped_resources_can_be_listed(kubectl, resource):
    assert rows(kubectl("get", resource))
