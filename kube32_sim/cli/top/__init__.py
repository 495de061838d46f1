"""`kube32-sim top`: a live terminal view of nodes and their pods."""
