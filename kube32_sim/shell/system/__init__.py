"""What a kernel provides: files, processes, streams and signals, and the limits on them."""
