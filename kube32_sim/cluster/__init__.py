"""The composition root: build and run a cluster from its options, and offer it to Python (`python_api/`).

May import every package except `testing` and `cli`.
"""
