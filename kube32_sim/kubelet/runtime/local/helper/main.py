"""The script of all helper processes. The first argument selects the role, which gets the other arguments."""

import os
import sys


def build_command(role: str, *arguments: object) -> list[str]:
    """Return the command line that starts a helper process."""
    return [sys.executable, "-I", "-S", __file__, role, *map(str, arguments)]


def _run(role: str, *arguments: str) -> None:
    # Python runs this script in isolated mode, so the package can be imported only after it is added to the path.
    sys.path.append(os.path.abspath(os.path.join(__file__, *[os.pardir] * 6)))
    from kube32_sim.kubelet.runtime.local.helper import cleanup, mounts, namespaces, supervisor

    if role == "supervisor":
        supervisor.supervise(*arguments)
    elif role == "network":
        namespaces.hold_network(*arguments)
    elif role == "cleanup":
        cleanup.clean_up(*arguments)
    elif role == "check":
        try:
            namespaces.create_network()
            namespaces.enter_container_namespaces("check")
            mounts.MountTree(*arguments)
        except OSError as error:
            sys.exit(str(error))


if __name__ == "__main__":
    _run(*sys.argv[1:])
    os._exit(0)  # The server may be waiting for this process, so skip the interpreter's shutdown.
