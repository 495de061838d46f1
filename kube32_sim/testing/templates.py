"""Keep HTTP clients out of a finished template, and wait for the local programs of its copies."""

from __future__ import annotations

from collections import Counter

import pytest

from kube32_sim.apimachinery.meta import get_controller_of, get_name
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.users import User
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.handle import Kube32, get_running_cluster
from kube32_sim.cluster.python_api.wait import poll_real_time
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.testing.options import FIXTURE, TEMPLATE_FIXTURE

WATCH_TIMEOUT = 60.0  # real seconds for a program to open its first watch
OTHER_WATCHES_TIMEOUT = 5.0  # real seconds for its other watches, which it may no longer need
_REFUSAL = (
    f"this cluster is the template that {TEMPLATE_FIXTURE} returned, and not a test's copy, so it refuses HTTP "
    "clients; a client that was configured while the template was the default stays with it, so configure it at "
    f"import or in a test that has {FIXTURE}, or make the change inside {TEMPLATE_FIXTURE}"
)


def refuse_clients(template: object, request: pytest.FixtureRequest) -> None:
    """Make a template serve only its own local programs, until the teardown of the request's fixture begins."""
    if not isinstance(template, Kube32) or template.is_closed:
        return  # The `kube32` fixture reports these mistakes.
    running = get_running_cluster(template)

    def find_denial(user: User) -> str:
        return "" if find_local_pod(running.engine, user) else _REFUSAL

    async def end_watches() -> None:
        for watch in running.engine.list_watches():
            if find_denial(watch.user):
                watch.end()

    request.addfinalizer(running.engine.add_denial(find_denial))
    running.run(end_watches())


async def wait_for_watches(template: Kube32, copy: Engine) -> str:
    """Wait until the local programs that watch the template also watch its copy. Return what went wrong, or ""."""
    expected = _count_watching_pods(get_running_cluster(template).engine)

    def list_missing_workloads() -> list[str]:
        return [workload for workload, resource in expected - _count_watching_pods(copy) if resource is None]

    if not await poll_real_time(lambda: not list_missing_workloads(), WATCH_TIMEOUT):
        return (
            f"the local program of {', '.join(list_missing_workloads())} had an open watch in {TEMPLATE_FIXTURE}, but "
            f"opened none in this test's copy within {WATCH_TIMEOUT:g}s; see its output below, and if it listens on a "
            'port, pass network="isolated" to run_locally'
        )
    # kopf, for example, watches CRDs and namespaces before it watches the resources that it handles.
    await poll_real_time(lambda: expected <= _count_watching_pods(copy), OTHER_WATCHES_TIMEOUT)
    return ""


def _count_watching_pods(engine: Engine) -> Counter[tuple[str, GroupResource | None]]:
    """Count the pods with watches by workload and resource, where None stands for any resource.

    Pods of one workload are interchangeable, because another replica may become the leader in a copy. Programs that
    are stopping or meant to finish are left out, because they do not continue there.
    """
    watches = set()
    for watch in engine.list_watches():
        runtime = find_local_pod(engine, watch.user)
        if runtime is None or is_terminating(runtime.pod):
            continue
        if not any(each.local_program and each.local_program.is_meant_to_finish for each in runtime.running.values()):
            owner = get_controller_of(runtime.pod) or {"kind": "Pod", "name": get_name(runtime.pod)}
            workload = f"{owner['kind'].lower()}/{owner['name']} in {runtime.key[0]}"
            watches |= {(runtime.uid, workload, resource) for resource in (None, watch.group_resource)}
    return Counter((workload, resource) for _, workload, resource in watches)


def find_local_pod(engine: Engine, user: User) -> PodRuntime | None:
    """Return the pod to which a client's token is bound, if it runs a local program."""
    uid = next(iter(user.extra.get("authentication.kubernetes.io/pod-uid", ())), "")
    runtime = engine.runtime.pods.get(uid)
    return runtime if runtime and any(each.local_program for each in runtime.running.values()) else None
