"""Linux's signal numbers, which may differ from the host's."""

SIGNALS = {
    "HUP": 1,
    "INT": 2,
    "QUIT": 3,
    "ABRT": 6,
    "KILL": 9,
    "USR1": 10,
    "USR2": 12,
    "PIPE": 13,
    "ALRM": 14,
    "TERM": 15,
    "WINCH": 28,
}
"""The supported signals, by name without `SIG`."""

SIGINT = SIGNALS["INT"]
SIGQUIT = SIGNALS["QUIT"]
SIGKILL = SIGNALS["KILL"]
SIGPIPE = SIGNALS["PIPE"]
SIGTERM = SIGNALS["TERM"]
SIGWINCH = SIGNALS["WINCH"]

KILLED = 128
"""A shell reports death by a signal as this plus the signal's number."""
