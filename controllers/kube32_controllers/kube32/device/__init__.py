"""Discover Devices, and run their driver pods and Services."""
