"""The store interface, watch fan-out, and the memory, SQLite and etcd backends.

May import `apimachinery` and `version`.
"""
