# Services with named ports. Their Endpoints and EndpointSlices are computed on demand and are read-only.
#
# Try:
#   kubectl get endpoints board-status              The port "status" is resolved separately for each pod.
#   kubectl get endpointslices -l kubernetes.io/service-name=board-status
#                                                   Each pod is reached at its board's address.
#   kubectl delete pod -l app=blinky                The endpoints change as the pods are replaced.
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
