"""All that a kubelet knows about its node and its pods, as plain data. All times are Unix timestamps.

`kubelet.KubeletState` is the root, and a fork copies it. It includes every deadline, and the kubelet derives its timers
from them. Anything that a kubelet must remember across a wait belongs here, and not in a local variable or a timer.
"""
