"""kube32's scheduler, which places pods by memory, GPIO pins and peripherals."""
