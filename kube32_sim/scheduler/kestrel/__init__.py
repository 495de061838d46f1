"""The `kestrel` scheduler: CPU, memory, the boards' hardware, taints, inter-pod affinity and preemption.

A pod that uses a scheduling field that Kestrel does not support is rejected with a reason that names the field.
"""
