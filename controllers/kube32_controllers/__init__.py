"""Controllers, one module or package each.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or `kubelet`.
"""
