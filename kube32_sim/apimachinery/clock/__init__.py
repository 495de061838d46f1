"""The clocks and their timers. Simulated behavior reads the time and sleeps only through the cluster's `Clock`.

Each clock has a module, and `base.py` has their interface:

- `real.py` follows the system time.
- `virtual.py` moves only when it is advanced. It fires its timers (`timers.py`) in order, and after each one it waits
  until all tasks are idle (`activity.py`). A run therefore has the same result every time.
- `ticking.py` is a virtual clock that also moves by itself, except while the process is suspended (`uptime.py`).
- `host.py` is the default: a ticking clock that keeps up with the host's date.
- `shared.py` is a virtual clock that the whole test process runs on, through the interface in `process.py`.

A long advance is fast because it skips heartbeats and other routine work that nobody would see, and makes only the
last write of each (`deferred_writes.py`).

A clock knows nothing about programs outside the simulator. A component that must hold it back for them passes
`ClockPauses` to an advance, or sets a ceiling or a speed through `driver.py`.
"""
