# A peering object and permission to update it. Apply it after the CRDs:
# export KUBECONFIG=~/.kube/kube32-sim
# kubectl apply -f examples/operators/blinky/crd.yaml -f examples/operators/blinky/peering-crd.yaml
# kubectl apply -f examples/operators/blinky/peering.yaml
#
# Then start each replica in its own terminal, with a different priority. The highest one is active:
# export KUBECONFIG=~/.kube/kube32-sim
# kopf run --namespace default --peering blinky --priority 1 examples/operators/blinky/blinky.py
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: blinky-peering
rules:
  - {apiGroups: [kopf.dev], resources: [kopfpeerings], verbs: [list, watch, get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: blinky-peering
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: blinky-peering}
subjects:
  - {kind: ServiceAccount, name: blinky-operator, namespace: default}
---
apiVersion: kopf.dev/v1
kind: KopfPeering
metadata:
  name: blinky
