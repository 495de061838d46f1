# An unschedulable pod, at the path that kube32's documentation uses. manifests/oversized-pod.yaml explains it.
apiVersion: v1
kind: Pod
metadata:
  name: oversized-pod
spec:
  nodeSelector: { kubernetes.io/hostname: esp32-node-01 }
  containers:
    - name: frame-buffer
      image: wasm://embedded/echo
      resources:
        requests: { memory: 64Ki, esp32.io/psram: 4Mi }
        limits: { memory: 64Ki, esp32.io/psram: 4Mi }
