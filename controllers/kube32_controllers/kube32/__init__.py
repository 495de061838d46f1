"""The controllers of the `kube32` profile.

kube32's scheduling loop is `kube32_controllers.common.scheduler`, with the rules in `kube32_sim.scheduler.kube32`.
"""
