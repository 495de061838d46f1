# An unschedulable pod: it requests 4 MiB of PSRAM on esp32-node-01, which offers about 1.5 MiB.
#
# The pod is Pending, and repeated attempts increase the count of a single event:
#   kubectl --kubeconfig ~/.kube/kube32-sim get pod oversized-pod
#   kubectl --kubeconfig ~/.kube/kube32-sim describe pod oversized-pod
#   kubectl --kubeconfig ~/.kube/kube32-sim get events --field-selector involvedObject.name=oversized-pod
# With the two default boards, the event reads:
#   0/2 nodes are available: 1 Insufficient esp32.io/psram, 1 node(s) didn't match Pod's node affinity/selector.
#
# To make the pod fit, start the simulator with --board s31-coreboard.
# The other examples need the default boards, or --board generic.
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
