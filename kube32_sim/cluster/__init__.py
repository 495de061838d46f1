"""The composition root: build and run a cluster from its options.

May import every package except `testing` and `cli`.
"""
