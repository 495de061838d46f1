"""Record client writes and pod placements, and replay them in a private cluster."""
