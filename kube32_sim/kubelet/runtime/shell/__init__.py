"""The sandboxed shell, which runs containers' commands with bashkit on the cluster's clock.

`sandbox.PodSandbox` is the entry point. Each script runs in its own thread, but in turns with the event loop:
`process` resumes the thread and waits until the script sleeps, reads input or ends. Runs are therefore reproducible.
`interpreter`, `script_files`, `utilities` and `analysis` run in that thread, and are imported on first use.
"""
