"""Let `kube32.start` run a program that is not Python, such as kube32's own kubelet.

Such a program cannot share the clock, so it is an ordinary child process, for which a ticking clock waits as for any
other. `lookup.py` tells it from a script, `running.py` runs it, and `plugin.py` reports its failure.
"""
