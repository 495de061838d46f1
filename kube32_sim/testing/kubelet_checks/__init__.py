"""Check a kubelet script against real-time clusters. This implements `kube32-sim check-kubelet`.

- `checks.py`: The rules, one function each.
- `bench.py`: One check's cluster and script, and the means to observe them.
- `manifests.py`, `node_memory.py`: The pods that a node gets, and their sizes.
- `evidence.py`: Explains a failure by what the server and the script have said.
- `script.py`: The script's processes and output.
- `runner.py`: Runs the checks against a command at the same time, or against a board in turn.
"""
