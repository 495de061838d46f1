"""All that a kubelet knows about its node and its pods, as plain data. All times are Unix timestamps.

`kubelet.KubeletState` is the root. It includes every deadline, and the kubelet derives its timers from them.
"""
