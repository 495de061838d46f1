"""Fault exploration: rerun a test once for each fault, and report what its code does not survive.

Each run has its own process, so that it can always be killed. The process records an `Outcome`: requests, writes,
object states, the final state and how the test failed. Everything that decides is a pure function of outcomes.

- Derive and order faults (pure): `faults.py`.
- Judge (pure): `verdicts.py` orders the rules. `reactions.py` tells how the code reacted, and `damage.py` what became
  of the cluster. `baseline.py` combines the runs without faults, `state.py` compares objects, and `causes.py` groups
  findings.
- In pytest's process: `explorer.py` is the plugin, `exploration.py` schedules one test's runs, `pool.py` supervises
  them, and `report.py` formats them. `budget.py` divides the session's time among its tests.
- Start a run: `launchers.py` forks pytest's process. A suite under `--kube32-cluster` may keep the address that it
  read at import, so its runs start pytest anew (`new_session.py`), in a fork of a process that has imported only
  libraries.
- In a run's process: `child.py` runs the test, which `observer.py`, `catches.py` and `errors.py` follow. `cluster.py`
  waits for clients to finish. `recorder.py` and `object_recorder.py` fill in the outcome. `injector.py` decides when to
  use an ordinary fault.

In place of the ticking clock, `pacer.py` advances time by what the run would have taken on an idle machine, which it
samples from `/proc`, and skips ahead while clients poll or watch.
"""
