"""Fault exploration: rerun a test once for each fault, and report what its code does not survive.

docs/architecture.md lists the modules. `explorer` is the pytest plugin that connects them.
"""
