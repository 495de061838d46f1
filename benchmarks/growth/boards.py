"""Boards with firmware 0.2: their pins, claims and modules, and strict mode."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import orjson

from benchmarks.growth.api import PODS
from benchmarks.growth.case import Run, case, check, send
from benchmarks.growth.commands import ANSWERS
from benchmarks.growth.fleets import list_node_names, upload_firmware
from benchmarks.growth.objects import (
    LABELS,
    build_named_workload,
    build_object,
    build_pod,
    build_template,
    build_workload,
)
from kube32_sim import ApiError, Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32

CLAIMS = "/api/v1/namespaces/default/persistentvolumeclaims"
STRICT_BOARDS = 3  # Ten times as many must fit into the 480 KiB of a strict store.
# A `generic` board has room for one pod of each. The first two exclude each other, because channel 3 is on pin 4.
HARDWARE = (
    {"esp32.io/gpio-4": "1"},
    {"esp32.io/adc1-channel-3": "1"},
    {"esp32.io/i2c-bus-0": "1"},
    {"esp32.io/gpio": "3", "esp32.io/adc": "1"},
)


def build_module_template(hardware: dict[str, str] | None = None, version: str = "1", **spec: object) -> JsonObject:
    template = build_template("", image="wasm://embedded/echo", memory="24Ki", **spec)
    container = template["spec"]["containers"][0]
    container["env"] = [{"name": "VERSION", "value": version}]
    container["resources"]["requests"] |= hardware or {}
    return template


def build_wired_apps(boards: int) -> list[JsonObject]:
    """Build an app for each board. Together, they need all the boards' pin 4."""
    templates = [build_module_template(hardware) for hardware in HARDWARE]
    return [
        build_named_workload(f"app-{number}", templates[number % len(templates)], replicas=2)
        for number in range(boards)
    ]


def build_claim_spec(size: str) -> JsonObject:
    return {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}


def build_stateful_set(replicas: int, version: str = "1") -> JsonObject:
    """Build a StatefulSet, two of whose claims fit on a board."""
    template = build_module_template(version=version)
    template["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    claims = [{"metadata": {"name": "data"}, "spec": build_claim_spec("160Ki")}]
    return build_workload("StatefulSet", template, replicas=replicas, serviceName="app", volumeClaimTemplates=claims)


@contextmanager
def run_boards(run: Run, *, strict: bool = False) -> Iterator[Kube32]:
    with run.cluster(firmware="0.2", nodes=f"generic={run.size}", strict=strict) as kube32:
        yield kube32


@contextmanager
def run_full_boards(run: Run) -> Iterator[Kube32]:
    """Run boards whose pin 4 and flash are all taken."""
    with run_boards(run) as kube32:
        kube32.apply([*build_wired_apps(run.size), build_stateful_set(2 * run.size)])
        kube32.wait_for("statefulset/app", "rollout", timeout="24h")
        yield kube32


def preview(run: Run, manifests: list[JsonObject], *options: str, exit_codes: tuple[int, ...] = (0,)) -> None:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "apps.json")
        path.write_bytes(orjson.dumps({"apiVersion": "v1", "kind": "List", "items": manifests}))
        run.command("preview", "-f", str(path), *options, exit_codes=exit_codes)


@case("boards-pins", 12, "boards")
def place_pods_with_pins(run: Run) -> None:
    with run_boards(run) as kube32, run.timed():
        kube32.apply(build_wired_apps(run.size))
        kube32.advance("1m")
        check(len(kube32.list("pods", fields="status.phase=Running")) > run.size, "too few pods run")


@case("boards-pins-queue", 12, "boards")
def run_tasks_that_wait_for_a_pin(run: Run) -> None:
    template = build_module_template(HARDWARE[0], restartPolicy="Never")
    spec = {"completions": 3 * run.size, "parallelism": 3 * run.size, "template": template}
    with run_boards(run) as kube32, run.timed():
        kube32.set_behavior(duration="10s")
        kube32.apply(build_object("batch/v1", "Job", "app", spec=spec))
        kube32.wait_for("job/app", "condition=Complete")


@case("boards-statefulset", 12, "boards")
def start_and_update_a_stateful_set(run: Run) -> None:
    with run_boards(run) as kube32, run.timed():
        for version in ("1", "2"):
            kube32.apply(build_stateful_set(2 * run.size, version))
            kube32.wait_for("statefulset/app", "rollout", timeout="24h")


@case("boards-failing", 12, "boards")
def replace_failed_pods(run: Run) -> None:
    template = build_module_template()
    stateful_set = build_named_workload(
        "set", template, "StatefulSet", replicas=run.size, serviceName="set", podManagementPolicy="Parallel"
    )
    with run_boards(run) as kube32:
        kube32.apply([stateful_set, build_named_workload("daemon", template, "DaemonSet")])
        kube32.advance("1m")
        with run.timed():
            for pod in kube32.list("pods"):
                send(kube32, "PATCH", f"{PODS}/{pod['metadata']['name']}/status", {"status": {"phase": "Failed"}})
                kube32.advance(1)
            kube32.wait_for("statefulset/set", "rollout")


@case("boards-deployment", 12, "boards")
def scale_during_a_rollout(run: Run) -> None:
    strategy = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}

    def build(version: str, replicas: int) -> JsonObject:
        template = build_module_template(version=version)
        return build_workload("Deployment", template, replicas=replicas, minReadySeconds=1, strategy=strategy)

    with run_boards(run) as kube32:
        kube32.apply(build("1", 2 * run.size))
        kube32.wait_for("deployment/app", "rollout")
        with run.timed():
            kube32.apply(build("2", 2 * run.size))
            kube32.advance(run.size)
            kube32.apply(build("2", 3 * run.size))
            kube32.wait_for("deployment/app", "rollout", timeout="24h")


@case("boards-canary", 12, "boards")
def update_half_of_the_boards(run: Run) -> None:
    budget = {"maxUnavailable": "50%", "selector": {"matchLabels": LABELS}}
    with run_boards(run) as kube32:
        for name in list_node_names(kube32)[1::2]:
            kube32.patch(f"node/{name}", {"metadata": {"labels": {"ring": "canary"}}})
        kube32.apply(build_workload("Deployment", build_module_template(), replicas=2 * run.size))
        kube32.apply(build_object("policy/v1", "PodDisruptionBudget", "app", spec=budget))
        kube32.wait_for("deployment/app", "rollout")
        spec = {"sha256": upload_firmware(kube32), "nodeSelector": {"ring": "canary"}}
        with run.timed():
            kube32.apply(build_object("kube32.io/v1", "FirmwareRollout", "v2", spec=spec))
            kube32.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Complete", timeout="24h")


@case("boards-warnings", 12, "boards")
def create_pods_that_get_warnings(run: Run) -> None:
    """Each pod has its own module, which no board has, and a probe that kube32 refuses."""
    with run_boards(run) as kube32, run.timed():
        for number in range(3 * run.size):
            template = build_template(image=f"wasm://embedded/missing-{number}", memory="24Ki")
            template["spec"]["containers"][0]["livenessProbe"] = {"tcpSocket": {"port": 80}}
            send(kube32, "POST", PODS, build_pod(f"app-{number}", template))


@case("boards-strict", STRICT_BOARDS, "boards")
def list_and_delete_in_strict_mode(run: Run) -> None:
    with run_boards(run, strict=True) as kube32:
        kube32.apply(build_stateful_set(2 * run.size))
        kube32.wait_for("statefulset/app", "rollout", timeout="24h")
        with run.timed():
            for path in ("/api/v1/nodes", PODS, "/apis/events.k8s.io/v1/events"):
                send(kube32, "GET", path)
            for number in range(2 * run.size):
                send(kube32, "DELETE", f"{CLAIMS}/data-app-{number}")


@case("boards-refusals", STRICT_BOARDS, "boards")
def create_pods_that_strict_mode_refuses(run: Run) -> None:
    template = build_module_template()
    template["spec"]["containers"][0]["livenessProbe"] = {"tcpSocket": {"port": 80}}
    with run_boards(run, strict=True) as kube32, run.timed():
        for number in range(10 * run.size):
            with suppress(ApiError):
                kube32.create(build_pod(f"app-{number}", template))
        check(not kube32.list("pods"), "a pod was accepted")


@case("boards-why", 12, "boards")
def explain_pods_that_lack_a_pin_or_flash(run: Run) -> None:
    with run_full_boards(run) as kube32:
        kube32.apply(build_named_workload("late", build_module_template(HARDWARE[0]), replicas=run.size))
        kube32.apply(build_stateful_set(2 * run.size + 1))
        kube32.advance("1m")
        for reference in ("deployment/late", "statefulset/app"):
            run.command("why", reference, "--kubeconfig", kube32.kubeconfig, exit_codes=ANSWERS)


@case("boards-preview", 12, "boards")
def preview_pins_and_claims(run: Run) -> None:
    manifests = [*build_wired_apps(run.size), build_stateful_set(run.size)]
    preview(run, manifests, "--firmware", "0.2", "--nodes", f"generic={run.size}", exit_codes=ANSWERS)


@case("boards-preview-modules", STRICT_BOARDS, "boards")
def preview_modules_in_strict_mode(run: Run) -> None:
    apps = [build_named_workload(f"app-{number}", build_module_template(), replicas=2) for number in range(run.size)]
    preview(run, apps, "--firmware", "0.2", "--strict", "--nodes", f"generic={run.size}")


@case("boards-nodes-needed", 12, "boards")
def count_the_boards_for_more_pins(run: Run) -> None:
    late = build_named_workload("late", build_module_template(HARDWARE[0]), replicas=run.size)
    with run_full_boards(run) as kube32:
        preview(run, [late], "--nodes-needed", "--kubeconfig", kube32.kubeconfig, exit_codes=ANSWERS)


@case("boards-preview-cronjobs", 4, "boards")
def preview_a_cron_job_for_each_board(run: Run) -> None:
    job = {"spec": {"template": build_module_template(HARDWARE[3], restartPolicy="Never")}}
    spec = {"schedule": "0 * * * *", "jobTemplate": job}
    cron_jobs = [build_object("batch/v1", "CronJob", f"task-{number}", spec=spec) for number in range(run.size)]
    with run_full_boards(run) as kube32:
        preview(run, cron_jobs, "--kubeconfig", kube32.kubeconfig)


@case("boards-snapshot", 12, "boards")
def start_twice_from_a_snapshot(run: Run) -> None:
    """The first cluster loads the file, and the second copies the result."""
    with tempfile.TemporaryDirectory() as folder:
        path = f"{folder}/cluster.yaml"
        with run_full_boards(run) as kube32:
            run.command("snapshot", "save", path, "--kubeconfig", kube32.kubeconfig)
        for _ in range(2):
            with run.timed(), Cluster(snapshot=path, clock="virtual") as kube32:
                kube32.advance("1m")
