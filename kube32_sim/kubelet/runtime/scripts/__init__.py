"""Run containers' commands in the simulated shell (`kube32_sim.shell`). This package is imported on first use.

`runner` decides when each command runs. `container_shell` holds one attempt's files and commands, which `files` and
`projections` fill. `program` runs the container's own command. `network` answers requests to Services.

The runner gives turns to scripts in a fixed order. In a turn, a script runs until it blocks, in slices between which
the server answers requests. On a virtual clock, a turn begins only when all other work is done, so a run's history
depends neither on the slices nor on the machine's load.
"""
