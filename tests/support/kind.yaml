# A kind cluster in the format of `kubectl get -A -o yaml`: a control plane node, three workers (one unreachable),
# CoreDNS, kube-proxy, an application with three pods, and a CRD.
apiVersion: v1
kind: List
metadata:
  resourceVersion: ''
items:
- apiVersion: v1
  kind: Namespace
  metadata:
    name: default
    uid: 6f1d9a52-0000-4000-8000-000000000001
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1001'
    labels:
      kubernetes.io/metadata.name: default
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    name: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000002
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1002'
    labels:
      kubernetes.io/metadata.name: kube-system
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    name: kube-public
    uid: 6f1d9a52-0000-4000-8000-000000000003
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1003'
    labels:
      kubernetes.io/metadata.name: kube-public
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    name: kube-node-lease
    uid: 6f1d9a52-0000-4000-8000-000000000004
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1004'
    labels:
      kubernetes.io/metadata.name: kube-node-lease
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Namespace
  metadata:
    name: shop
    uid: 6f1d9a52-0000-4000-8000-000000000005
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1005'
    labels:
      kubernetes.io/metadata.name: shop
  spec:
    finalizers:
    - kubernetes
  status:
    phase: Active
- apiVersion: v1
  kind: Node
  metadata:
    name: kind-control-plane
    uid: 6f1d9a52-0000-4000-8000-000000000006
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1006'
    labels:
      beta.kubernetes.io/arch: amd64
      beta.kubernetes.io/os: linux
      kubernetes.io/arch: amd64
      kubernetes.io/hostname: kind-control-plane
      kubernetes.io/os: linux
      node-role.kubernetes.io/control-plane: ''
    annotations:
      node.alpha.kubernetes.io/ttl: '0'
      volumes.kubernetes.io/controller-managed-attach-detach: 'true'
  spec:
    podCIDR: 10.244.0.0/24
    podCIDRs:
    - 10.244.0.0/24
    providerID: kind://docker/kind/kind-control-plane
    taints:
    - effect: NoSchedule
      key: node-role.kubernetes.io/control-plane
  status:
    addresses:
    - type: InternalIP
      address: 172.18.0.2
    - type: Hostname
      address: kind-control-plane
    allocatable:
      cpu: 7910m
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16281856Ki
      pods: '110'
    capacity:
      cpu: '8'
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16384256Ki
      pods: '110'
    conditions:
    - type: MemoryPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:00Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientMemory
      message: kubelet has sufficient memory available
    - type: DiskPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:00Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasNoDiskPressure
      message: kubelet has no disk pressure
    - type: PIDPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:00Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientPID
      message: kubelet has sufficient PID available
    - type: Ready
      status: 'True'
      lastHeartbeatTime: '2026-03-02T10:15:00Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletReady
      message: kubelet is posting ready status
    daemonEndpoints:
      kubeletEndpoint:
        Port: 10250
    images:
    - names:
      - registry.k8s.io/pause:3.10
      sizeBytes: 320368
    nodeInfo:
      architecture: amd64
      bootID: b
      containerRuntimeVersion: containerd://2.1.3
      kernelVersion: 6.12.0
      kubeProxyVersion: ''
      kubeletVersion: v1.34.0
      machineID: m
      operatingSystem: linux
      osImage: Debian GNU/Linux 12 (bookworm)
      systemUUID: s
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata:
    name: kind-control-plane
    namespace: kube-node-lease
    uid: 6f1d9a52-0000-4000-8000-000000000007
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1007'
    ownerReferences:
    - apiVersion: v1
      kind: Node
      name: kind-control-plane
      uid: 6f1d9a52-0000-4000-8000-000000000006
  spec:
    holderIdentity: kind-control-plane
    leaseDurationSeconds: 40
    renewTime: '2026-03-02T10:15:00.123456Z'
- apiVersion: v1
  kind: Node
  metadata:
    name: kind-worker
    uid: 6f1d9a52-0000-4000-8000-000000000008
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1008'
    labels:
      beta.kubernetes.io/arch: amd64
      beta.kubernetes.io/os: linux
      kubernetes.io/arch: amd64
      kubernetes.io/hostname: kind-worker
      kubernetes.io/os: linux
    annotations:
      node.alpha.kubernetes.io/ttl: '0'
      volumes.kubernetes.io/controller-managed-attach-detach: 'true'
  spec:
    podCIDR: 10.244.1.0/24
    podCIDRs:
    - 10.244.1.0/24
    providerID: kind://docker/kind/kind-worker
  status:
    addresses:
    - type: InternalIP
      address: 172.18.0.3
    - type: Hostname
      address: kind-worker
    allocatable:
      cpu: 7910m
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16281856Ki
      pods: '110'
    capacity:
      cpu: '8'
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16384256Ki
      pods: '110'
    conditions:
    - type: MemoryPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:01Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientMemory
      message: kubelet has sufficient memory available
    - type: DiskPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:01Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasNoDiskPressure
      message: kubelet has no disk pressure
    - type: PIDPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:01Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientPID
      message: kubelet has sufficient PID available
    - type: Ready
      status: 'True'
      lastHeartbeatTime: '2026-03-02T10:15:01Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletReady
      message: kubelet is posting ready status
    daemonEndpoints:
      kubeletEndpoint:
        Port: 10250
    images:
    - names:
      - registry.k8s.io/pause:3.10
      sizeBytes: 320368
    nodeInfo:
      architecture: amd64
      bootID: b
      containerRuntimeVersion: containerd://2.1.3
      kernelVersion: 6.12.0
      kubeProxyVersion: ''
      kubeletVersion: v1.34.0
      machineID: m
      operatingSystem: linux
      osImage: Debian GNU/Linux 12 (bookworm)
      systemUUID: s
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata:
    name: kind-worker
    namespace: kube-node-lease
    uid: 6f1d9a52-0000-4000-8000-000000000009
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1009'
    ownerReferences:
    - apiVersion: v1
      kind: Node
      name: kind-worker
      uid: 6f1d9a52-0000-4000-8000-000000000008
  spec:
    holderIdentity: kind-worker
    leaseDurationSeconds: 40
    renewTime: '2026-03-02T10:15:01.123456Z'
- apiVersion: v1
  kind: Node
  metadata:
    name: kind-worker2
    uid: 6f1d9a52-0000-4000-8000-000000000010
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1010'
    labels:
      beta.kubernetes.io/arch: amd64
      beta.kubernetes.io/os: linux
      kubernetes.io/arch: amd64
      kubernetes.io/hostname: kind-worker2
      kubernetes.io/os: linux
    annotations:
      node.alpha.kubernetes.io/ttl: '0'
      volumes.kubernetes.io/controller-managed-attach-detach: 'true'
  spec:
    podCIDR: 10.244.2.0/24
    podCIDRs:
    - 10.244.2.0/24
    providerID: kind://docker/kind/kind-worker2
  status:
    addresses:
    - type: InternalIP
      address: 172.18.0.4
    - type: Hostname
      address: kind-worker2
    allocatable:
      cpu: 7910m
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16281856Ki
      pods: '110'
    capacity:
      cpu: '8'
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16384256Ki
      pods: '110'
    conditions:
    - type: MemoryPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:02Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientMemory
      message: kubelet has sufficient memory available
    - type: DiskPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:02Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasNoDiskPressure
      message: kubelet has no disk pressure
    - type: PIDPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:02Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientPID
      message: kubelet has sufficient PID available
    - type: Ready
      status: 'True'
      lastHeartbeatTime: '2026-03-02T10:15:02Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletReady
      message: kubelet is posting ready status
    daemonEndpoints:
      kubeletEndpoint:
        Port: 10250
    images:
    - names:
      - registry.k8s.io/pause:3.10
      sizeBytes: 320368
    nodeInfo:
      architecture: amd64
      bootID: b
      containerRuntimeVersion: containerd://2.1.3
      kernelVersion: 6.12.0
      kubeProxyVersion: ''
      kubeletVersion: v1.34.0
      machineID: m
      operatingSystem: linux
      osImage: Debian GNU/Linux 12 (bookworm)
      systemUUID: s
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata:
    name: kind-worker2
    namespace: kube-node-lease
    uid: 6f1d9a52-0000-4000-8000-000000000011
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1011'
    ownerReferences:
    - apiVersion: v1
      kind: Node
      name: kind-worker2
      uid: 6f1d9a52-0000-4000-8000-000000000010
  spec:
    holderIdentity: kind-worker2
    leaseDurationSeconds: 40
    renewTime: '2026-03-02T10:15:02.123456Z'
- apiVersion: v1
  kind: Node
  metadata:
    name: kind-worker3
    uid: 6f1d9a52-0000-4000-8000-000000000012
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1012'
    labels:
      beta.kubernetes.io/arch: amd64
      beta.kubernetes.io/os: linux
      kubernetes.io/arch: amd64
      kubernetes.io/hostname: kind-worker3
      kubernetes.io/os: linux
    annotations:
      node.alpha.kubernetes.io/ttl: '0'
      volumes.kubernetes.io/controller-managed-attach-detach: 'true'
  spec:
    podCIDR: 10.244.3.0/24
    podCIDRs:
    - 10.244.3.0/24
    providerID: kind://docker/kind/kind-worker3
    taints:
    - effect: NoSchedule
      key: node.kubernetes.io/unreachable
      timeAdded: '2026-03-01T08:00:00Z'
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      timeAdded: '2026-03-01T08:00:00Z'
  status:
    addresses:
    - type: InternalIP
      address: 172.18.0.5
    - type: Hostname
      address: kind-worker3
    allocatable:
      cpu: 7910m
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16281856Ki
      pods: '110'
    capacity:
      cpu: '8'
      ephemeral-storage: 103079844Ki
      hugepages-1Gi: '0'
      hugepages-2Mi: '0'
      memory: 16384256Ki
      pods: '110'
    conditions:
    - type: MemoryPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:03Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientMemory
      message: kubelet has sufficient memory available
    - type: DiskPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:03Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasNoDiskPressure
      message: kubelet has no disk pressure
    - type: PIDPressure
      status: 'False'
      lastHeartbeatTime: '2026-03-02T10:15:03Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: KubeletHasSufficientPID
      message: kubelet has sufficient PID available
    - type: Ready
      status: Unknown
      lastHeartbeatTime: '2026-03-02T10:15:03Z'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: NodeStatusUnknown
      message: Kubelet stopped posting node status.
    daemonEndpoints:
      kubeletEndpoint:
        Port: 10250
    images:
    - names:
      - registry.k8s.io/pause:3.10
      sizeBytes: 320368
    nodeInfo:
      architecture: amd64
      bootID: b
      containerRuntimeVersion: containerd://2.1.3
      kernelVersion: 6.12.0
      kubeProxyVersion: ''
      kubeletVersion: v1.34.0
      machineID: m
      operatingSystem: linux
      osImage: Debian GNU/Linux 12 (bookworm)
      systemUUID: s
- apiVersion: coordination.k8s.io/v1
  kind: Lease
  metadata:
    name: kind-worker3
    namespace: kube-node-lease
    uid: 6f1d9a52-0000-4000-8000-000000000013
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1013'
    ownerReferences:
    - apiVersion: v1
      kind: Node
      name: kind-worker3
      uid: 6f1d9a52-0000-4000-8000-000000000012
  spec:
    holderIdentity: kind-worker3
    leaseDurationSeconds: 40
    renewTime: '2026-03-02T10:15:03.123456Z'
- apiVersion: apps/v1
  kind: Deployment
  metadata:
    name: coredns
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000014
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1014'
    labels: &id001
      app: coredns
    annotations:
      deployment.kubernetes.io/revision: '2'
    generation: 2
  spec:
    progressDeadlineSeconds: 600
    replicas: 2
    revisionHistoryLimit: 10
    selector:
      matchLabels: *id001
    strategy:
      rollingUpdate:
        maxSurge: 25%
        maxUnavailable: 25%
      type: RollingUpdate
    template:
      metadata:
        labels: *id001
      spec:
        containers:
        - name: main
          image: registry.k8s.io/coredns/coredns:v1.12.1
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    availableReplicas: 2
    observedGeneration: 2
    readyReplicas: 2
    replicas: 2
    updatedReplicas: 2
    conditions:
    - type: Available
      status: 'True'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      lastUpdateTime: '2026-03-01T08:00:00Z'
      reason: MinimumReplicasAvailable
      message: Deployment has minimum availability.
    - type: Progressing
      status: 'True'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      lastUpdateTime: '2026-03-01T08:00:00Z'
      reason: NewReplicaSetAvailable
      message: ReplicaSet "coredns-6b7f8d9c5" has successfully progressed.
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: coredns-5d4c7b8f9
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000015
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1015'
    labels: &id002
      app: coredns
      pod-template-hash: 5d4c7b8f9
    annotations:
      deployment.kubernetes.io/revision: '1'
    ownerReferences:
    - apiVersion: apps/v1
      kind: Deployment
      name: coredns
      uid: 6f1d9a52-0000-4000-8000-000000000014
      controller: true
      blockOwnerDeletion: true
    generation: 1
  spec:
    replicas: 0
    selector:
      matchLabels: *id002
    template:
      metadata:
        labels: *id002
      spec:
        containers:
        - name: main
          image: registry.k8s.io/coredns/coredns:v1.11.0
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    observedGeneration: 1
    replicas: 0
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: coredns-6b7f8d9c5
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000016
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1016'
    labels: &id003
      app: coredns
      pod-template-hash: 6b7f8d9c5
    annotations:
      deployment.kubernetes.io/revision: '2'
    ownerReferences:
    - apiVersion: apps/v1
      kind: Deployment
      name: coredns
      uid: 6f1d9a52-0000-4000-8000-000000000014
      controller: true
      blockOwnerDeletion: true
    generation: 1
  spec:
    replicas: 2
    selector:
      matchLabels: *id003
    template:
      metadata:
        labels: *id003
      spec:
        containers:
        - name: main
          image: registry.k8s.io/coredns/coredns:v1.12.1
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    observedGeneration: 1
    replicas: 2
    readyReplicas: 2
    availableReplicas: 2
    fullyLabeledReplicas: 2
- apiVersion: v1
  kind: Pod
  metadata:
    name: coredns-6b7f8d9c5-aaaaa
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000017
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1017'
    labels: *id003
    ownerReferences:
    - apiVersion: apps/v1
      kind: ReplicaSet
      name: coredns-6b7f8d9c5
      uid: 6f1d9a52-0000-4000-8000-000000000016
      controller: true
      blockOwnerDeletion: true
    generateName: coredns-6b7f8d9c5-
  spec:
    containers:
    - name: main
      image: registry.k8s.io/coredns/coredns:v1.12.1
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    nodeName: kind-worker
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/coredns/coredns:v1.12.1
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.3
    hostIPs:
    - ip: 172.18.0.3
    phase: Running
    podIP: 10.244.1.2
    podIPs:
    - ip: 10.244.1.2
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: coredns-6b7f8d9c5-bbbbb
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000018
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1018'
    labels: *id003
    ownerReferences:
    - apiVersion: apps/v1
      kind: ReplicaSet
      name: coredns-6b7f8d9c5
      uid: 6f1d9a52-0000-4000-8000-000000000016
      controller: true
      blockOwnerDeletion: true
    generateName: coredns-6b7f8d9c5-
  spec:
    containers:
    - name: main
      image: registry.k8s.io/coredns/coredns:v1.12.1
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    nodeName: kind-worker2
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/coredns/coredns:v1.12.1
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.4
    hostIPs:
    - ip: 172.18.0.4
    phase: Running
    podIP: 10.244.2.3
    podIPs:
    - ip: 10.244.2.3
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: apps/v1
  kind: Deployment
  metadata:
    name: web
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000019
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1019'
    labels: &id004
      app: web
    annotations:
      deployment.kubernetes.io/revision: '2'
    generation: 2
  spec:
    progressDeadlineSeconds: 600
    replicas: 3
    revisionHistoryLimit: 10
    selector:
      matchLabels: *id004
    strategy:
      rollingUpdate:
        maxSurge: 25%
        maxUnavailable: 25%
      type: RollingUpdate
    template:
      metadata:
        labels: *id004
      spec:
        containers:
        - name: main
          image: nginx:1.29
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    availableReplicas: 3
    observedGeneration: 2
    readyReplicas: 3
    replicas: 3
    updatedReplicas: 3
    conditions:
    - type: Available
      status: 'True'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      lastUpdateTime: '2026-03-01T08:00:00Z'
      reason: MinimumReplicasAvailable
      message: Deployment has minimum availability.
    - type: Progressing
      status: 'True'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      lastUpdateTime: '2026-03-01T08:00:00Z'
      reason: NewReplicaSetAvailable
      message: ReplicaSet "web-6b7f8d9c5" has successfully progressed.
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: web-5d4c7b8f9
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000020
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1020'
    labels: &id005
      app: web
      pod-template-hash: 5d4c7b8f9
    annotations:
      deployment.kubernetes.io/revision: '1'
    ownerReferences:
    - apiVersion: apps/v1
      kind: Deployment
      name: web
      uid: 6f1d9a52-0000-4000-8000-000000000019
      controller: true
      blockOwnerDeletion: true
    generation: 1
  spec:
    replicas: 0
    selector:
      matchLabels: *id005
    template:
      metadata:
        labels: *id005
      spec:
        containers:
        - name: main
          image: nginx:1.28
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    observedGeneration: 1
    replicas: 0
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata:
    name: web-6b7f8d9c5
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000021
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1021'
    labels: &id006
      app: web
      pod-template-hash: 6b7f8d9c5
    annotations:
      deployment.kubernetes.io/revision: '2'
    ownerReferences:
    - apiVersion: apps/v1
      kind: Deployment
      name: web
      uid: 6f1d9a52-0000-4000-8000-000000000019
      controller: true
      blockOwnerDeletion: true
    generation: 1
  spec:
    replicas: 3
    selector:
      matchLabels: *id006
    template:
      metadata:
        labels: *id006
      spec:
        containers:
        - name: main
          image: nginx:1.29
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
  status:
    observedGeneration: 1
    replicas: 3
    readyReplicas: 3
    availableReplicas: 3
    fullyLabeledReplicas: 3
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-6b7f8d9c5-aaaaa
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000022
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1022'
    labels: *id006
    ownerReferences:
    - apiVersion: apps/v1
      kind: ReplicaSet
      name: web-6b7f8d9c5
      uid: 6f1d9a52-0000-4000-8000-000000000021
      controller: true
      blockOwnerDeletion: true
    generateName: web-6b7f8d9c5-
  spec:
    containers:
    - name: main
      image: nginx:1.29
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    nodeName: kind-worker
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: nginx:1.29
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.3
    hostIPs:
    - ip: 172.18.0.3
    phase: Running
    podIP: 10.244.1.4
    podIPs:
    - ip: 10.244.1.4
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-6b7f8d9c5-bbbbb
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000023
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1023'
    labels: *id006
    ownerReferences:
    - apiVersion: apps/v1
      kind: ReplicaSet
      name: web-6b7f8d9c5
      uid: 6f1d9a52-0000-4000-8000-000000000021
      controller: true
      blockOwnerDeletion: true
    generateName: web-6b7f8d9c5-
  spec:
    containers:
    - name: main
      image: nginx:1.29
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    nodeName: kind-worker2
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: nginx:1.29
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.4
    hostIPs:
    - ip: 172.18.0.4
    phase: Running
    podIP: 10.244.2.5
    podIPs:
    - ip: 10.244.2.5
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: web-6b7f8d9c5-ccccc
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000024
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1024'
    labels: *id006
    ownerReferences:
    - apiVersion: apps/v1
      kind: ReplicaSet
      name: web-6b7f8d9c5
      uid: 6f1d9a52-0000-4000-8000-000000000021
      controller: true
      blockOwnerDeletion: true
    generateName: web-6b7f8d9c5-
  spec:
    containers:
    - name: main
      image: nginx:1.29
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    nodeName: kind-worker
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: nginx:1.29
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.3
    hostIPs:
    - ip: 172.18.0.3
    phase: Running
    podIP: 10.244.1.6
    podIPs:
    - ip: 10.244.1.6
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: apps/v1
  kind: DaemonSet
  metadata:
    name: kube-proxy
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000025
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1025'
    labels: &id007
      k8s-app: kube-proxy
    annotations:
      deprecated.daemonset.template.generation: '1'
    generation: 1
  spec:
    revisionHistoryLimit: 10
    selector:
      matchLabels: *id007
    template:
      metadata:
        labels: *id007
      spec:
        containers:
        - name: main
          image: registry.k8s.io/kube-proxy:v1.34.0
          imagePullPolicy: IfNotPresent
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          terminationMessagePath: /dev/termination-log
          terminationMessagePolicy: File
        dnsPolicy: ClusterFirst
        restartPolicy: Always
        schedulerName: default-scheduler
        securityContext: {}
        terminationGracePeriodSeconds: 30
        hostNetwork: true
        tolerations:
        - operator: Exists
    updateStrategy:
      rollingUpdate:
        maxSurge: 0
        maxUnavailable: 1
      type: RollingUpdate
  status:
    currentNumberScheduled: 4
    desiredNumberScheduled: 4
    numberAvailable: 4
    numberMisscheduled: 0
    numberReady: 4
    observedGeneration: 1
    updatedNumberScheduled: 4
- apiVersion: apps/v1
  kind: ControllerRevision
  metadata:
    name: kube-proxy-7c9d8f6b5
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000026
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1026'
    labels:
      k8s-app: kube-proxy
      controller-revision-hash: 7c9d8f6b5
    ownerReferences:
    - apiVersion: apps/v1
      kind: DaemonSet
      name: kube-proxy
      uid: 6f1d9a52-0000-4000-8000-000000000025
      controller: true
      blockOwnerDeletion: true
  data:
    spec:
      template: {}
  revision: 1
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-vvvvv
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000027
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1027'
    labels:
      k8s-app: kube-proxy
      controller-revision-hash: 7c9d8f6b5
      pod-template-generation: '1'
    ownerReferences:
    - apiVersion: apps/v1
      kind: DaemonSet
      name: kube-proxy
      uid: 6f1d9a52-0000-4000-8000-000000000025
      controller: true
      blockOwnerDeletion: true
  spec:
    containers:
    - name: main
      image: registry.k8s.io/kube-proxy:v1.34.0
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    hostNetwork: true
    tolerations:
    - operator: Exists
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
    nodeName: kind-control-plane
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/kube-proxy:v1.34.0
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.2
    hostIPs:
    - ip: 172.18.0.2
    phase: Running
    podIP: 172.18.0.2
    podIPs:
    - ip: 172.18.0.2
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-wwwww
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000028
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1028'
    labels:
      k8s-app: kube-proxy
      controller-revision-hash: 7c9d8f6b5
      pod-template-generation: '1'
    ownerReferences:
    - apiVersion: apps/v1
      kind: DaemonSet
      name: kube-proxy
      uid: 6f1d9a52-0000-4000-8000-000000000025
      controller: true
      blockOwnerDeletion: true
  spec:
    containers:
    - name: main
      image: registry.k8s.io/kube-proxy:v1.34.0
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    hostNetwork: true
    tolerations:
    - operator: Exists
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
    nodeName: kind-worker
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/kube-proxy:v1.34.0
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.3
    hostIPs:
    - ip: 172.18.0.3
    phase: Running
    podIP: 172.18.0.3
    podIPs:
    - ip: 172.18.0.3
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-xxxxx
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000029
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1029'
    labels:
      k8s-app: kube-proxy
      controller-revision-hash: 7c9d8f6b5
      pod-template-generation: '1'
    ownerReferences:
    - apiVersion: apps/v1
      kind: DaemonSet
      name: kube-proxy
      uid: 6f1d9a52-0000-4000-8000-000000000025
      controller: true
      blockOwnerDeletion: true
  spec:
    containers:
    - name: main
      image: registry.k8s.io/kube-proxy:v1.34.0
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    hostNetwork: true
    tolerations:
    - operator: Exists
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
    nodeName: kind-worker2
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/kube-proxy:v1.34.0
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.4
    hostIPs:
    - ip: 172.18.0.4
    phase: Running
    podIP: 172.18.0.4
    podIPs:
    - ip: 172.18.0.4
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: kube-proxy-yyyyy
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000030
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1030'
    labels:
      k8s-app: kube-proxy
      controller-revision-hash: 7c9d8f6b5
      pod-template-generation: '1'
    ownerReferences:
    - apiVersion: apps/v1
      kind: DaemonSet
      name: kube-proxy
      uid: 6f1d9a52-0000-4000-8000-000000000025
      controller: true
      blockOwnerDeletion: true
  spec:
    containers:
    - name: main
      image: registry.k8s.io/kube-proxy:v1.34.0
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    hostNetwork: true
    tolerations:
    - operator: Exists
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
    nodeName: kind-worker3
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/kube-proxy:v1.34.0
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.5
    hostIPs:
    - ip: 172.18.0.5
    phase: Running
    podIP: 172.18.0.5
    podIPs:
    - ip: 172.18.0.5
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Pod
  metadata:
    name: etcd-kind-control-plane
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000031
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1031'
    labels:
      component: etcd
      tier: control-plane
    ownerReferences:
    - apiVersion: v1
      kind: Node
      name: kind-control-plane
      uid: 6f1d9a52-0000-4000-8000-000000000006
      controller: true
      blockOwnerDeletion: true
  spec:
    containers:
    - name: main
      image: registry.k8s.io/etcd:3.6.4
      imagePullPolicy: IfNotPresent
      resources:
        requests:
          cpu: 100m
          memory: 64Mi
      terminationMessagePath: /dev/termination-log
      terminationMessagePolicy: File
    dnsPolicy: ClusterFirst
    restartPolicy: Always
    schedulerName: default-scheduler
    securityContext: {}
    terminationGracePeriodSeconds: 30
    hostNetwork: true
    tolerations:
    - operator: Exists
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 300
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 300
    nodeName: kind-control-plane
    serviceAccountName: default
    serviceAccount: default
    enableServiceLinks: true
    preemptionPolicy: PreemptLowerPriority
    priority: 0
  status:
    conditions:
    - type: PodReadyToStartContainers
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Initialized
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: Ready
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: ContainersReady
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    - type: PodScheduled
      status: 'True'
      lastProbeTime: null
      lastTransitionTime: '2026-03-01T08:00:00Z'
    containerStatuses:
    - containerID: containerd://abababababababababababababababababababababababababababababababab
      image: registry.k8s.io/etcd:3.6.4
      imageID: registry/x@sha256:cdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcdcd
      lastState: {}
      name: main
      ready: true
      restartCount: 1
      started: true
      state:
        running:
          startedAt: '2026-03-01T08:00:00Z'
    hostIP: 172.18.0.2
    hostIPs:
    - ip: 172.18.0.2
    phase: Running
    podIP: 10.244.0.11
    podIPs:
    - ip: 10.244.0.11
    qosClass: Burstable
    startTime: '2026-03-01T08:00:00Z'
- apiVersion: v1
  kind: Service
  metadata:
    name: kubernetes
    namespace: default
    uid: 6f1d9a52-0000-4000-8000-000000000032
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1032'
    labels:
      component: apiserver
      provider: kubernetes
  spec:
    clusterIP: 10.96.0.1
    clusterIPs:
    - 10.96.0.1
    internalTrafficPolicy: Cluster
    ipFamilies:
    - IPv4
    ipFamilyPolicy: SingleStack
    ports:
    - name: main
      port: 443
      protocol: TCP
      targetPort: 443
    sessionAffinity: None
    type: ClusterIP
  status:
    loadBalancer: {}
- apiVersion: v1
  kind: Service
  metadata:
    name: kube-dns
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000033
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1033'
    labels:
      app: kube-dns
  spec:
    clusterIP: 10.96.0.10
    clusterIPs:
    - 10.96.0.10
    internalTrafficPolicy: Cluster
    ipFamilies:
    - IPv4
    ipFamilyPolicy: SingleStack
    ports:
    - name: main
      port: 53
      protocol: TCP
      targetPort: 53
    selector:
      app: coredns
    sessionAffinity: None
    type: ClusterIP
  status:
    loadBalancer: {}
- apiVersion: v1
  kind: Service
  metadata:
    name: web
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000034
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1034'
    labels:
      app: web
  spec:
    clusterIP: 10.96.123.45
    clusterIPs:
    - 10.96.123.45
    internalTrafficPolicy: Cluster
    ipFamilies:
    - IPv4
    ipFamilyPolicy: SingleStack
    ports:
    - name: main
      port: 80
      protocol: TCP
      targetPort: 80
    selector:
      app: web
    sessionAffinity: None
    type: ClusterIP
  status:
    loadBalancer: {}
- apiVersion: v1
  kind: Endpoints
  metadata:
    name: web
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000035
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1035'
  subsets:
  - addresses:
    - ip: 10.244.1.4
    ports:
    - name: main
      port: 80
      protocol: TCP
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata:
    name: web-x2x2x
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000036
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1036'
    labels:
      kubernetes.io/service-name: web
  addressType: IPv4
  endpoints:
  - addresses:
    - 10.244.1.4
  ports:
  - name: main
    port: 80
    protocol: TCP
- apiVersion: v1
  kind: ServiceAccount
  metadata:
    name: default
    namespace: default
    uid: 6f1d9a52-0000-4000-8000-000000000037
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1037'
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: kube-root-ca.crt
    namespace: default
    uid: 6f1d9a52-0000-4000-8000-000000000038
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1038'
  data:
    ca.crt: '-----BEGIN CERTIFICATE-----

      '
- apiVersion: v1
  kind: ServiceAccount
  metadata:
    name: default
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000039
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1039'
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: kube-root-ca.crt
    namespace: kube-system
    uid: 6f1d9a52-0000-4000-8000-000000000040
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1040'
  data:
    ca.crt: '-----BEGIN CERTIFICATE-----

      '
- apiVersion: v1
  kind: ServiceAccount
  metadata:
    name: default
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000041
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1041'
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: kube-root-ca.crt
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000042
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1042'
  data:
    ca.crt: '-----BEGIN CERTIFICATE-----

      '
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: settings
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000043
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1043'
  data:
    mode: 'on'
    'yes': 'true'
    port: "0080"
- apiVersion: v1
  kind: Secret
  metadata:
    name: password
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000044
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1044'
  data:
    password: c2VzYW0=
  type: Opaque
- apiVersion: example.com/v1
  kind: Oven
  metadata:
    name: first
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000045
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1045'
  spec:
    degrees: 220
  status:
    warm: true
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: ovens.example.com
    uid: 6f1d9a52-0000-4000-8000-000000000046
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1046'
  spec:
    conversion:
      strategy: None
    group: example.com
    names:
      kind: Oven
      listKind: OvenList
      plural: ovens
      singular: oven
    scope: Namespaced
    versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                degrees:
                  type: integer
            status:
              type: object
              properties:
                warm:
                  type: boolean
  status:
    acceptedNames:
      kind: Oven
      listKind: OvenList
      plural: ovens
      singular: oven
    conditions:
    - type: NamesAccepted
      status: 'True'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: NoConflicts
      message: no conflicts found
    - type: Established
      status: 'True'
      lastTransitionTime: '2026-03-01T08:00:00Z'
      reason: InitialNamesAccepted
      message: the initial names have been accepted
    storedVersions:
    - v1
- apiVersion: snapshot.storage.k8s.io/v1
  kind: VolumeSnapshot
  metadata:
    name: nightly
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000047
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1047'
  spec:
    source:
      persistentVolumeClaimName: data
- apiVersion: v1
  kind: Event
  metadata:
    name: web.18a1
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000048
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1048'
  involvedObject:
    apiVersion: v1
    kind: Pod
    name: web
    namespace: shop
  reason: Started
  message: Started container main
  type: Normal
  count: 1
  firstTimestamp: '2026-03-01T08:00:00Z'
  lastTimestamp: '2026-03-01T08:00:00Z'
  source:
    component: kubelet
    host: kind-worker
  reportingComponent: kubelet
  reportingInstance: kind-worker
  eventTime: null
- apiVersion: v1
  kind: ConfigMap
  metadata:
    name: held
    namespace: shop
    uid: 6f1d9a52-0000-4000-8000-000000000049
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1049'
    deletionTimestamp: '2026-03-02T10:00:00Z'
    deletionGracePeriodSeconds: 0
    finalizers:
    - example.com/hold
  data:
    a: b
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRole
  metadata:
    name: admin
    uid: 6f1d9a52-0000-4000-8000-000000000050
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1050'
    labels:
      kubernetes.io/bootstrapping: rbac-defaults
  rules: null
- apiVersion: apiregistration.k8s.io/v1
  kind: APIService
  metadata:
    name: v1beta1.metrics.k8s.io
    uid: 6f1d9a52-0000-4000-8000-000000000051
    creationTimestamp: '2026-03-01T08:00:00Z'
    resourceVersion: '1051'
  spec:
    group: metrics.k8s.io
    version: v1beta1
    groupPriorityMinimum: 100
    versionPriority: 100
    insecureSkipTLSVerify: true
    service:
      name: metrics-server
      namespace: kube-system
      port: 443
  status: {}
