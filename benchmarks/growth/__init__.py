"""Time each feature at a usual size and at ten times that size.

The cases use only the public interfaces, so that they also run on another checkout.
"""
