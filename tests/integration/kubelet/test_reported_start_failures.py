"""Pods from public reports that did not start. Each is reduced to the cause that its report names."""

import asyncio
from fnmatch import fnmatchcase

import pytest

from kube32_sim.client import SERVICES
from tests.support.objects import service
from tests.support.pod_cluster import PodCluster
from tests.support.pod_starts import (
    CONFIG,
    SECRET,
    STARTS,
    describe_start,
    from_secret,
    host_path,
    mount,
    start_all,
    unnamed_pod,
)

LIMIT_FILE = {"path": "cpu", "resourceFieldRef": {"containerName": "other", "resource": "limits.cpu"}}
LABELS_FILE = {"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}
NO_SANDBOX = "ContainerCreating FailedCreatePodSandBox: *"
NO_MOUNT = "ContainerCreating FailedMount: *"
ASSUMES = "Running NotSimulated: *"
REPORTS = {
    # The first two were reported for Docker and CRI-O, which show the same errors as CreateContainerError.
    "shift/domain_exporter#63": (unnamed_pod(mount("/", CONFIG)), 'StartError:128 *at "/"*'),
    "openshift-qe/v3-testfiles#1143": (
        unnamed_pod(mount("/etc", {"downwardAPI": {"items": [LABELS_FILE]}})),
        "StartError:128 */etc/hosts*read-only file system",
    ),
    "runatlantis/helm-charts#459": (
        unnamed_pod(mount("/etc/ssl/certs/ca-certificates.crt", SECRET, subPath="ca-certificates.crt")),
        f"{ASSUMES}lacks the subPath*",
    ),
    "bitnami/charts#6997": (unnamed_pod(mount("/init", {"configMap": {"name": "postinit"}})), f"{NO_MOUNT}not found"),
    "netbox-community/netbox-chart#231": (
        unnamed_pod(mount("/keys", {"secret": {"secretName": "netbox"}})),
        f"{NO_MOUNT}not found",
    ),
    "shieldworks/aegis#293": (unnamed_pod(env=from_secret("VALUE")), "CreateContainerConfigError *find key VALUE*"),
    "kubernetes/kubernetes#88166": (
        unnamed_pod(mount("/info", {"downwardAPI": {"items": [LIMIT_FILE]}})),
        f"{NO_MOUNT}container other not found",
    ),
    "kubernetes/kubernetes#64083": (unnamed_pod(resources={"limits": {"memory": "2"}}), NO_SANDBOX),
    "kubernetes/kubernetes#89906": (unnamed_pod(envFrom=[{"secretRef": {"name": "app"}}]), "StartError:128 *nul byte*"),
    "kubernetes/kubernetes#65835": (unnamed_pod(mount("/run/secrets", SECRET)), f"{ASSUMES}/var/run is not a link*"),
    "kubernetes/kubernetes#91410": (unnamed_pod(metadata={"name": "a" * 220}), f"{NO_SANDBOX}file name too long"),
    "dims/docker-flexvol#6": (unnamed_pod(mount("/data", {"flexVolume": {"driver": "a/b"}})), f"{ASSUMES}flexVolume*"),
    "kubernetes-sigs/kind#3704": (
        unnamed_pod(securityContext={"appArmorProfile": {"type": "Localhost", "localhostProfile": "enroot"}}),
        f"{ASSUMES}AppArmor profile enroot*",
    ),
    "siderolabs/talos#8641": (
        unnamed_pod(securityContext={"appArmorProfile": {"type": "RuntimeDefault"}}),
        f"{ASSUMES}AppArmor*",
    ),
    "kubevirt/kubevirt#8612": (
        unnamed_pod(spec={"securityContext": {"runAsGroup": 2000}}),
        f"{NO_SANDBOX}without user",
    ),
    "devantler-tech/platform#2344": (
        unnamed_pod(spec={"securityContext": {"runAsGroup": 1000}}, securityContext={"runAsUser": 1000}),
        f"{NO_SANDBOX}without user",
    ),
    "opea-project/GenAIInfra#1040": (
        unnamed_pod(mount("/tools", host_path("/mnt/tools", "Directory"))),
        f"{ASSUMES}/mnt/tools*",
    ),
    "Addyvan/valheim-k8s#13": (
        unnamed_pod(mount("/game", host_path("/data/valheim", "Directory"))),
        f"{ASSUMES}/data/valheim*",
    ),
}


@pytest.fixture(scope="module")
def outcomes() -> dict[str, str]:
    return asyncio.run(start_all({report: pod for report, (pod, _) in REPORTS.items()}))


@pytest.mark.parametrize("report", REPORTS)
def test_pod_fails_as_reported_or_names_the_assumption(outcomes: dict[str, str], report: str) -> None:
    assert fnmatchcase(outcomes[report], REPORTS[report][1])


@pytest.mark.slow
async def test_variables_of_many_services_can_exceed_the_usual_limit(pods: PodCluster) -> None:
    """MicrosoftDocs/azure-docs#79014."""
    ports = [{"name": f"p{port}", "port": port} for port in range(8000, 8010)]
    for index in range(500):
        await pods.client.create(SERVICES, "default", service(f"s{index:060}", None, ports=ports))
    await pods.create(name="unlinked", enableServiceLinks=False)
    await pods.create()
    assert "argument list too long" in await describe_start(pods)
    assert await describe_start(pods, "unlinked") == STARTS
