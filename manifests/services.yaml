# Services with named ports. Their Endpoints and EndpointSlices are computed on demand and are read-only.
#
# Pods use their board's address, so an address can appear repeatedly:
#   kubectl --kubeconfig ~/.kube/kube32-sim get endpoints board-status
# The port named "status" is resolved to 7000:
#   kubectl --kubeconfig ~/.kube/kube32-sim get endpointslices -l kubernetes.io/service-name=board-status
# With fewer pods, the number of endpoints falls:
#   kubectl --kubeconfig ~/.kube/kube32-sim scale deployment blinky --replicas 1
---
# Selects every pod that has a status page.
apiVersion: v1
kind: Service
metadata:
  name: board-status
spec:
  selector: { serves: status }
  ports:
    - { name: status, port: 80, targetPort: status }
---
# Selects only the blinky pods.
apiVersion: v1
kind: Service
metadata:
  name: blinky
spec:
  selector: { app: blinky }
  ports:
    - { name: http, port: 80, targetPort: status }
