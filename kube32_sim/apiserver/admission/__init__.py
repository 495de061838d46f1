"""Admission control: built-in plugins, CEL policies and webhooks.

`request` and `matching` are shared by policies and webhooks.
"""
