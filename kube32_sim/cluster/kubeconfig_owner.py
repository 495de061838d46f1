"""Keep a starting server from taking over the kubeconfig of another one that is still running."""

from pathlib import Path

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.threads import IS_PROBING_OLD_SERVER
from kube32_sim.client import UnreachableError
from kube32_sim.client.kubeconfig import Access, KubeconfigError, check_kubeconfig_path, read_own_server
from kube32_sim.version import SIM_VERSION_SUFFIX

PROBE_TIMEOUT = 3.0  # real seconds; an unrelated program on the old port may never answer


async def check_kubeconfig_is_free(path: Path, *, stopped: Access | None = None) -> Access | None:
    """Raise KubeconfigError unless a kubeconfig may be replaced. Return the stopped server that it names, if any.

    Args:
        stopped: The result of an earlier call. That server is not asked again, because the caller may have its port
            by now.
    """
    check_kubeconfig_path(path)
    owner = read_own_server(path)
    if owner is not None and owner != stopped and await _is_running_simulator(owner):
        raise KubeconfigError(
            f"{path} belongs to the simulator at {owner.server}, which is still running; "
            "stop it, or give this one another file with --kubeconfig, and a free port with --port 0"
        )
    return owner


async def _is_running_simulator(access: Access) -> bool:
    from kube32_sim.client.http import HttpClient  # Only a start that finds an old kubeconfig needs a client.

    try:
        with IS_PROBING_OLD_SERVER.set(True):
            async with HttpClient(access, timeout=PROBE_TIMEOUT) as client:
                version = await client.request("GET", "/version")
    except ApiError, UnreachableError, KubeconfigError:  # The last means that the file's certificate is unusable.
        return False
    return str(version.get("gitVersion")).endswith(SIM_VERSION_SUFFIX)
