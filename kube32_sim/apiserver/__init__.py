"""The API server: HTTP handling, authentication, authorization, admission and the registry.

May import `client`, `scheduler` and the layers below them, but not `kubelet` or the controllers.
"""
