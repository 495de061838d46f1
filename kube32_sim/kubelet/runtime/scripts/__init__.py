"""Run containers' commands in the simulated shell (`kube32_sim.shell`). This package is imported on first use.

`runner` decides when each command runs. `container_shell` holds one attempt's files and commands, which `files` and
`projections` fill. `program` runs the container's own command.
"""
