"""Use a scheduling algorithm on its own: for Kestrel's preview, and for searches that the copy then confirms."""
