"""ESP32 boards, which follow kube32's kubelet."""
