# The workloads that scripts for kind expect in kube-system. Their pods do nothing. The annotation keeps a suite's
# container behaviors from ending them.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: coredns
  labels: {k8s-app: kube-dns}
spec:
  replicas: 2
  selector:
    matchLabels: {k8s-app: kube-dns}
  template:
    metadata:
      labels: {k8s-app: kube-dns}
      annotations: {sim.kube32.io/run-seconds: forever}
    spec:
      priorityClassName: system-cluster-critical
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, effect: NoSchedule}
      containers:
        - {name: coredns, image: "registry.k8s.io/coredns/coredns:simulated"}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-proxy
  labels: {k8s-app: kube-proxy}
spec:
  selector:
    matchLabels: {k8s-app: kube-proxy}
  template:
    metadata:
      labels: {k8s-app: kube-proxy}
      annotations: {sim.kube32.io/run-seconds: forever}
    spec:
      priorityClassName: system-node-critical
      tolerations:
        - operator: Exists
      containers:
        - {name: kube-proxy, image: "registry.k8s.io/kube-proxy:simulated"}
