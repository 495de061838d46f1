"""Run matching containers as processes on the host (see "Local programs" in docs/reference/containers.md).

This is the only package through which a pod reaches the host. A cluster imports it when it gets its first rule.

Each program is the child of a small supervisor process, which adopts its orphans and cleans up even if the server is
killed. Programs get no PID namespace, because the cleanup must also work where namespaces are forbidden.

- `manager.py`, `rules.py`, `bindings.py`: A cluster's programs and rules, and the revision of each pod that rules are
  matched against.
- `program.py`, `process.py`, `janitor.py`: One attempt; its supervisor; the cleanup if both the server and the
  supervisors die.
- `files.py`, `container_volumes.py`, `view.py`, `services.py`: The files of volumes, and what a program sees, as
  data.
- `host_network.py`, `listeners.py`, `isolated_network.py`: Connections to a pod's ports, for probes and webhooks.
- `probes.py`: Probes and hooks in real time. The lifecycle still applies their thresholds.
- `helper/`: What runs in other processes: supervising, entering namespaces and mounting. It uses only the standard
  library.
"""
