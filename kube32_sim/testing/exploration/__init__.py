"""Fault exploration: rerun a test once for each fault, and report what its code does not survive.

`faults` derives faults from a run, and `verdicts` compares two runs. Both are pure functions of the data in `outcome`.
`pool` forks a process for each run, in which `child` runs the test, `recorder` observes the cluster, `injector` injects
the fault and `pacer` moves the clock. `explorer` is the pytest plugin that connects them.
"""
