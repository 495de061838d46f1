"""Check a kubelet script against real-time clusters. This implements `kube32-sim check-kubelet`.

- `checks.py`: The rules, one function each.
- `bench.py`: One check's cluster and script, and the means to observe them.
- `script.py`, `windows.py`: The script's processes and output.
- `runner.py`: Runs the checks at the same time, and describes their results.
"""
