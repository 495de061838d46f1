"""Compare the placements, nodes and objects of two cluster states."""
