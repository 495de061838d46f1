"""What simulated containers do: how long they run, how they exit, what they log and how they answer probes.

The pod lifecycle reaches all of this through `interface.RuntimeView`, as a real kubelet reaches containers through CRI.
"""
