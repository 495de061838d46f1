"""Set each field of each kind that release 0.2 serves to null or to nothing, and compare who refuses the write."""
