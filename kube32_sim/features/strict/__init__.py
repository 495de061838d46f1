"""Compare requests with what real kube32 accepts: `--strict` rejects the differences, and the default mode warns."""
