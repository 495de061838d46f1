"""Compare the simulator with recordings of kube32's host simulator, which is the boards' code compiled for Linux.

A *scenario* is a function in `scenarios/` that sends requests to a `Server`, and notes *facts* about the answers.
`python -m tools.record_kube32` plays it on kube32, and saves the facts in `recorded/FIRMWARE/`. `test_recorded.py`
plays it on the simulator, and expects the same facts, except for those in `differences.yaml`.

A fact is a code, a field, a place or an order. It is never kube32's own wording, and nothing that varies between runs.
"""
