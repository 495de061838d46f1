"""The `kubernetes` scheduler: kube-scheduler's default plugins, verified against version 1.34.

Follows `pkg/scheduler` of Kubernetes 1.36.

The `kubernetes` plugins normalize scores across nodes, so one binding can change every score. To recompute scores
quickly, the plugins work on NumPy arrays, which `snapshot.py` updates as nodes and pods change. `profiles.py` lists
the plugins and their weights, `config.py` reads a `--scheduler-config`, and `pipeline.py` runs the plugins that a
pod's profile enables. Devices are allocated by a search on each remaining node (`devices/`).
"""
