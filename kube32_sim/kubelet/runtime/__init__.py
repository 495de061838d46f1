"""What simulated containers do: how long they run, how they exit, what they log and how they answer probes.

The pod lifecycle reaches all of this through `interface.RuntimeView`, as a real kubelet reaches containers through CRI.

An *attempt* is one run of a container. Behind the interface, `sources.py` ranks the sources of behavior, and
`unsimulated.py` covers the rest. Each attempt runs a `Program` (`program.py`), which reports its output and exit.
`pod_runtime.py` starts and stops a pod's attempts, and leaves the rest to `pod_ports.py`, `pod_volumes.py` and
`pod_notices.py`.

A probe is scheduled only while its answer could change something, so a steady pod has no timers. Its periodic syncs,
which update mounted ConfigMaps, are only computed (`mounted_sources.py`). What the status does not show is plain data
(`records.py`). A container's ID records the ContainerBehavior that it started with, so that a kubelet can resume it
from the status alone.
"""
