"""Keep a cluster working in a process whose tests mock time, files or sockets, or refuse to start if it cannot."""
