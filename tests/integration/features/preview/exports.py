"""Build the objects of an exported cluster: running workloads, webhooks and their Services, and volumes."""

import json

import yaml

from tests.integration.features.preview.helpers import ADMISSION, NOW, POD_RULE, named
from tests.support import objects
from tests.support.objects import named_pod

LAST_WEEK = "2026-02-22T12:00:00Z"
DRIVER = "disk.example.com"
MODE_VARIABLE = {"name": "MODE", "valueFrom": {"configMapKeyRef": {"name": "c", "key": "MODE"}}}


def namespace(name, annotations=None, labels=None):
    metadata = {"name": name, "annotations": annotations or {}, "labels": labels or {}}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}


def workload(name, replicas=1, kind="Deployment", namespace="default", **pod_spec):
    obj = objects.workload(name, template=objects.pod_template(name, **pod_spec))
    obj["metadata"]["namespace"] = namespace
    if kind != "DaemonSet":
        obj["spec"]["replicas"] = replicas
    return {"apiVersion": "apps/v1", "kind": kind, **obj}


def running(name, nodes, kind="Deployment", namespace="default", **pod_spec):
    """Build a workload, followed by one ready pod for each of the `nodes`."""
    owner = {"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": f"uid-{name}", "controller": True}
    metadata = {"namespace": namespace, "creationTimestamp": LAST_WEEK}
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {**metadata, "name": f"{name}-{index}", "labels": {"app": name}, "ownerReferences": [owner]},
            "spec": objects.pod_spec(nodeName=node_name, **pod_spec),
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
        }
        for index, node_name in enumerate(nodes)
    ]
    return [workload(name, len(pods), kind, namespace, **pod_spec), *pods]


def set_waiting(pod, reason, phase="Pending"):
    """Make the container of a pod wait for `reason`, in place."""
    container = {"name": "c", "image": "i", "imageID": "", "ready": False, "restartCount": 0}
    statuses = [{**container, "state": {"waiting": {"reason": reason}}}]
    pod["status"] = {
        "phase": phase,
        "conditions": [{"type": "Ready", "status": "False"}],
        "containerStatuses": statuses,
    }


def failing(name, nodes, kind="Deployment", reason="CrashLoopBackOff", **pod_spec):
    """Build a workload and its pods like `running`, but make the last pod wait for `reason`."""
    built = running(name, nodes, kind, **pod_spec)
    set_waiting(built[-1], reason, "Running" if reason == "CrashLoopBackOff" else "Pending")
    return built


def updated(obj, section, **fields):
    """Return an object with further fields in one `section`, such as its metadata or status."""
    return {**obj, section: {**obj.get(section, {}), **fields}}


def owned_by(obj, kind, name, api_version="example.com/v1", controller=True):
    owner = {"apiVersion": api_version, "kind": kind, "name": name, "uid": "owner", "controller": controller}
    return updated(obj, "metadata", ownerReferences=[owner])


def build_object(api_version, kind, name, **spec):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": "default"}, "spec": spec}


def service(name, app="", namespace="default", **spec):
    obj = objects.with_kind("Service", objects.service(name, {"app": app or name}, ports=[{"port": 443}], **spec))
    obj["metadata"]["namespace"] = namespace
    return obj


def webhook(name, resource="pods", operation="CREATE", kind="Validating", **fields):
    """Build the configuration of a webhook `NAME.example.com` that calls the Service `default/NAME`."""
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation], "resources": [resource]}
    entry = {
        "name": f"{name}.example.com",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "clientConfig": {"service": {"namespace": "default", "name": name}},
        "rules": [rule],
        **fields,
    }
    return named(ADMISSION, f"{kind}WebhookConfiguration", name, webhooks=[entry])


def pod_denying_policy():
    """Build a ValidatingAdmissionPolicy that denies every new pod with the message `no`, and its binding."""
    validations = [{"expression": "false", "message": "no"}]
    policy = {"matchConstraints": {"resourceRules": [POD_RULE]}, "validations": validations}
    binding = {"policyName": "p", "validationActions": ["Deny"]}
    return [
        named(ADMISSION, "ValidatingAdmissionPolicy", "p", spec=policy),
        named(ADMISSION, "ValidatingAdmissionPolicyBinding", "p", spec=binding),
    ]


def storage_object(kind, name, **fields):
    return named("storage.k8s.io/v1", kind, name, **fields)


def default_storage_class(provisioner):
    obj = storage_object("StorageClass", "standard", provisioner=provisioner)
    return objects.with_metadata(obj, annotations={"storageclass.kubernetes.io/is-default-class": "true"})


def job(name, hook="", **pod_spec):
    """Build a Job, which is a Helm hook for the event `hook` if that is set."""
    template = objects.pod_template(name, **{"restartPolicy": "Never", **pod_spec})
    obj = objects.with_kind("Job", objects.job(name, template))
    return objects.with_metadata(obj, annotations={"helm.sh/hook": hook}) if hook else obj


def bound_claim(**source):
    """Build the ReadWriteOnce claim `data` and its volume, which is a CSI disk unless `source` is given."""
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "storageClassName": ""}
    spec |= source or {"csi": {"driver": DRIVER, "volumeHandle": "disk-1"}}
    spec["claimRef"] = {"namespace": "default", "name": "data", "uid": "uid-data"}
    volume = objects.manifest("PersistentVolume", "disk-1", spec=spec, status={"phase": "Bound"})
    claim = objects.claim_manifest("data", volumeName="disk-1", storageClassName="")
    claim["metadata"] |= {"uid": "uid-data", "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}
    driver = storage_object("CSIDriver", DRIVER, spec={"attachRequired": True})
    return [driver, volume, {**claim, "status": {"phase": "Bound"}}]


def mounting(**source):
    """Build the fields of a pod spec that mount a volume, which is the claim `data` unless `source` is given."""
    return {
        "volumes": [{"name": "data", **(source or {"persistentVolumeClaim": {"claimName": "data"}})}],
        "containers": [objects.container(volumeMounts=[{"name": "data", "mountPath": "/data"}])],
    }


def shell(script, **fields):
    return [objects.container(command=["sh", "-c", script], **fields)]


def restarted(obj):
    """Return a workload as `kubectl rollout restart` would change it."""
    template = obj["spec"]["template"]
    metadata = {**template["metadata"], "annotations": {"kubectl.kubernetes.io/restartedAt": NOW}}
    return {**obj, "spec": {**obj["spec"], "template": {**template, "metadata": metadata}}}


def control_plane(node_name, component, *flags):
    """Build the mirror pod of a control plane component."""
    pod = named_pod(f"{component}-{node_name}", nodeName=node_name, containers=[objects.container(command=list(flags))])
    pod["metadata"] |= {"namespace": "kube-system", "labels": {"component": component}}
    pod["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "1"}
    return pod


def write_export(path, items):
    """Write objects as the output of `kubectl get -o json`, and return the file's name."""
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": list(items)}))
    return str(path)


def write_yaml(path, *documents):
    """Write objects as YAML documents, and return the file's name."""
    path.write_text(yaml.safe_dump_all(documents))
    return str(path)
