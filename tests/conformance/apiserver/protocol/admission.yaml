# Built-in admission plugins.
anchors:
- &resources !one [{}, {requests: {cpu: !one [100m, "1"], memory~: 1Gi}}, {limits: {cpu: !one ["1", "3"], memory: 1Gi, hugepages-2Mi~: 4Mi, example.com/a~: 2}, requests~: {cpu: 100m}}]
- &pod
  do: POST $collection
  query: {dryRun~: All}
  body:
    metadata: {generateName: generated-}
    spec: &podSpec
      containers: [{name: web, image: a, resources: *resources}]
      initContainers~: [{name: init, image: a, resources: *resources, restartPolicy~: Always}]
      activeDeadlineSeconds~: 9
      runtimeClassName~: $id
      priorityClassName~: !mostly [system-node-critical, other]
- &existing {do: POST $collection, base: sample, body: {spec: {containers: [{name: web, image: a, resources: {requests: {cpu: 500m}}}]}}}
- &resize {do: PATCH $object/resize, type: strategic-merge-patch+json, body: {spec: {containers: [{name: web, resources: {requests: {cpu: !one [100m, "1", "9"]}}}]}}}
- &claim
  do: POST /api/v1/namespaces/$namespace/persistentvolumeclaims
  body: {metadata: {generateName: generated-}, spec: {accessModes: [ReadWriteOnce], storageClassName: !one [a, b], resources: {requests: {storage: !one [1Gi, 3G, 9Gi]}}}}
- &runtimeClass
  do: POST /apis/node.k8s.io/v1/runtimeclasses
  body: {metadata: {name: $id}, handler: a, overhead: {podFixed: {cpu: 250m}}, scheduling: {nodeSelector: {a: b}, tolerations: !some [{operator: Exists}, {key: a}]}}

quota:
  kinds: /Pod$
  count: 20
  setup:
  - *runtimeClass
  - *existing
  - {do: POST /api/v1/namespaces/$namespace/services, body: {metadata: {name: a}, spec: {ports: &ports [{name: a, port: 1}, {name: b, port: 2}]}}}
  - {do: POST /api/v1/namespaces/$namespace/resourcequotas, body: {metadata: {name: a}, spec: {scopes~: [!one [BestEffort, NotBestEffort, Terminating, NotTerminating, PriorityClass]]}}}
  - do: PATCH /api/v1/namespaces/$namespace/resourcequotas/a/status
    body:
      status:
        hard: {pods: 4, count/pods~: 2, cpu~: 2, requests.cpu~: 2, limits.cpu~: 3, requests.memory~: 2Gi, hugepages-2Mi~: 2Mi, requests.example.com/a~: 1, services~: 1,
          services.nodeports: 3, services.loadbalancers~: 0, requests.storage~: 5Gi, a.storageclass.storage.k8s.io/requests.storage~: 2Gi, secrets~: 1, count/secrets~: 1}
        used: {pods: !mostly [0, 5, null], count/pods: 0, cpu: 0, requests.cpu: 1, limits.cpu: 0, requests.memory: 0, hugepages-2Mi: 0, requests.example.com/a: 0, services: 0,
          services.nodeports: 0, services.loadbalancers: 0, requests.storage: 0, a.storageclass.storage.k8s.io/requests.storage: 0, secrets: 0}
  # Once this second quota takes effect, so has the first.
  - {do: POST /api/v1/namespaces/$namespace/resourcequotas, body: {metadata: {name: b}}}
  - {do: PATCH /api/v1/namespaces/$namespace/resourcequotas/b/status, body: {status: {hard: {configmaps: 0}}}}
  - {do: POST /api/v1/namespaces/$namespace/configmaps, query: {dryRun: All}, body: {metadata: {name: a}}, until: Forbidden}
  steps:
  - *pod
  - *pod
  - *resize
  - *claim
  - {do: PATCH $object, body: {spec: {activeDeadlineSeconds: 5}}}
  - {do: POST /api/v1/namespaces/$namespace/secrets, body: {metadata: {generateName: generated-}}}
  - {do: POST /api/v1/namespaces/$namespace/services, body: {metadata: {generateName: generated-}, spec: {type: !one [ClusterIP, NodePort, LoadBalancer], ports: *ports}}}
  - {do: PATCH /api/v1/namespaces/$namespace/services/a, body: {spec: {type: !one [ClusterIP, NodePort]}}}
  - {do: GET /api/v1/namespaces/$namespace/resourcequotas/a}

limit-range:
  kinds: /Pod$
  count: 12
  setup:
  - *runtimeClass
  - *existing
  - do: POST /api/v1/namespaces/$namespace/limitranges
    body:
      metadata: {name: a}
      spec:
        limits:
        - {type: PersistentVolumeClaim, min: {storage: 2Gi}, max~: {storage: 5Gi}}
        - {type: Container, min~: {cpu: 200m}, max~: {cpu: 2}, default~: {cpu: 1, memory~: 1Gi}, defaultRequest~: {cpu: 500m}, maxLimitRequestRatio~: {cpu: 4}}
        - {type: Pod, min~: {cpu: 300m}, max~: {cpu: 3}, maxLimitRequestRatio~: {cpu: 2}}
  - {<<: *claim, query: {dryRun: All}, body: {metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}, until: Forbidden}
  steps: [*pod, *pod, *resize, *claim, {do: PATCH $object, body: {metadata: {labels: {a: b}}}}]

pod-security:
  kinds: /Pod$
  count: 12
  setup:
  - *existing
  - do: PATCH /api/v1/namespaces/$namespace
    body:
      metadata:
        labels:
          pod-security.kubernetes.io/enforce: !one [baseline, restricted]
          pod-security.kubernetes.io/enforce-version~: !one [v1.0, v1.22, v1.30]
          pod-security.kubernetes.io/warn~: !one [privileged, baseline, restricted]
  - {do: POST $collection, query: {dryRun: All}, base: sample, body: {spec: {hostPID: true}}, until: Forbidden}
  steps:
  - &securedPod
    do: POST $collection
    query: {dryRun: All}
    body:
      metadata: {name: a}
      spec: &secured
        hostNetwork~: true
        tolerations~: [{key~: node.kubernetes.io/not-ready, operator: Exists, effect~: NoSchedule}]
        volumes~: !some [{name: a, hostPath: {path: /a}}, {name: b, nfs: {server: a, path: /a}}, {name: c}]
        securityContext: {runAsNonRoot~: !one [true, false], runAsUser~: 0, sysctls~: [{name: kernel.msgmax, value: "1"}], seccompProfile~: &profile {type: !one [Unconfined, RuntimeDefault]}}
        containers:
        - &container
          name: a
          image: a
          livenessProbe~: {tcpSocket: {port: 1, host~: a}}
          securityContext:
            privileged~: true
            runAsNonRoot~: !one [true, false]
            capabilities~: {add: !some [CHOWN, NET_ADMIN, NET_BIND_SERVICE], drop~: [ALL]}
            seLinuxOptions~: {type~: a, user~: a, role~: a}
            seccompProfile~: *profile
            appArmorProfile~: *profile
        - !one [{name: b, image: a, ports~: [{containerPort: 1, hostPort: 1}]}, {<<: *container, name: b}]
  - *securedPod
  - {do: POST /api/v1/namespaces/$namespace/podtemplates, body: {metadata: {name: !one [a, b, c]}, template: {spec: *secured}}}
  - {do: PATCH $object, type: strategic-merge-patch+json, body: {metadata: {labels: {a: b}}, spec: {containers: [{name: web, image: !one [a, b]}]}}}
  - {do: PATCH /api/v1/namespaces/$namespace, query: {dryRun: All}, body: {metadata: {labels: {pod-security.kubernetes.io/enforce: !one [restricted, other], pod-security.kubernetes.io/audit-version~: "1"}}}}

terminating-namespace:
  kinds: /(Pod|Event|Lease|ServiceAccount)$
  count: 8
  setup:
  - {do: POST $collection, base: sample}
  - {do: DELETE /api/v1/namespaces/$namespace}
  - {do: POST $collection, base: sample, until: being terminated}
  steps:
  - {do: POST $collection, base: sample, body: {metadata: {name: !one [a, "!", null], generateName~: a-}}}
  - {do: PUT $collection/a, base: sample, body: {metadata: {name: a}}}
  - {do: PATCH $collection/a, type: apply-patch+yaml, query: {fieldManager: a}, base: sample, body: {metadata: {name: a}}}
  - {do: PATCH $object, body: {metadata: {labels: {a: b}}}}
  - {do: POST $object/binding, body: {metadata: {name: $name}, target: {name: a}}}
  - {do: POST $object/eviction, body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: $name}}}
  - {do: POST $object/token, body: {spec: {audiences: [a]}}}
  - {do: !join [!one ["PATCH ", "DELETE "], /api/v1/namespaces/missing/, !one [pods/a, pods/a/status, pods]], body: {}}
  - {do: !one [PUT /api/v1/namespaces/missing/configmaps/a, POST /api/v1/namespaces/missing/pods/a/binding], body: {metadata: {name: a}}}

pod-classes:
  kinds: /Pod$
  count: 10
  setup:
  - *runtimeClass
  - {do: POST /apis/scheduling.k8s.io/v1/priorityclasses, body: {metadata: {name: $id}, value: 5, preemptionPolicy~: Never}}
  - {do: POST $collection, base: sample, body: {spec: {priorityClassName: $id}}, until: Pending}
  steps:
  - do: POST $collection
    base: sample
    query: {dryRun: All}
    body:
      metadata: {name: !mostly [a, $name]}
      spec:
        priorityClassName~: !mostly [$id, other]
        priority~: !one [0, 5]
        preemptionPolicy~: Never
        runtimeClassName: !mostly [$id, other, null]
        overhead~: {cpu: !one [250m, 1]}
        nodeSelector~: !one [{a: c}, {beta.kubernetes.io/os: linux}]
        tolerations: !some [{key: a, effect~: NoSchedule}, {operator: Exists, effect~: NoExecute}, {key: node.kubernetes.io/unreachable, effect~: NoExecute}]
