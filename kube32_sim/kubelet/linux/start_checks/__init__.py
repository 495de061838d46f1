"""The checks that can keep an admitted pod from starting, grouped by the step of a real start that would fail.

`pod.check_start` reads the objects that a pod refers to, and runs the checks that need them: `volumes`, `devices` and
the environment (`pods/environment.py`, which boards use too). The container lifecycle runs the checks of the image
(`linux/images.py`) and of the `container` just before each start.
"""
