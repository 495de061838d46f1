"""Features that a real control plane does not have.

They attach to the API server as middleware, write observers and virtual resources.

May import every package except `cluster`, `testing` and `cli`.
"""
