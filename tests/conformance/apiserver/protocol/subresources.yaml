# Subresources and the kinds that are not stored.
anchors:
- &options {dryRun~: All, fieldValidation~: Strict}
- &table application/json;as=Table;v=v1;g=meta.k8s.io
- &metadata !mostly
  - {name: $name, resourceVersion~: !one [$version, $stale], uid~: !one [$uid, other]}
  - {name~: other}
  - {name: $name, namespace: !one [other, ""]}
  - {name: $name, labels: !one [{a: x}, {"!": x}, {scenario: x}], annotations~: !one [{a: x}, {"!": x}]}
  - {name: $name, generation~: -1, finalizers~: ["!"], unknown~: 1, generateName~: "!"}
- &patchType !one [merge-patch+json, strategic-merge-patch+json, apply-patch+yaml]
- &patchOptions {<<: *options, fieldManager: !one [a, b]}
- &scale {apiVersion: !mostly [autoscaling/v1, autoscaling/v1, apps/v1], kind: Scale, metadata: *metadata, spec: {replicas: !one [0, 1, 2, 3, -1, null]}, status~: {replicas: 9}}
- &resources {requests~: {cpu: !one [100m, "1", "3", null]}, limits~: {cpu: !one ["2", "4", null], memory~: 1Gi}}

scale:
  kinds: /(Deployment|ReplicaSet|StatefulSet|ReplicationController)$
  count: 20
  steps:
  - &getScale {do: !mostly [GET $object/scale, GET $object-x/scale, DELETE $object/scale], accept~: *table}
  - &putScale {do: !mostly [PUT $object/scale, PUT $object-x/scale], body: *scale, query: *options}
  - {do: !mostly [PATCH $object/scale, PATCH $object-x/scale], type: *patchType, body: *scale, query: *patchOptions}
  - {do: PATCH $object/scale, type: apply-patch+yaml, body: *scale, query: {fieldManager: a, force: "true"}}
  - {do: PATCH $object/scale, type: json-patch+json, body: [{op: !one [add, replace, remove, test], path: /spec/replicas, value: 2}]}
  - {do: PATCH $object, type: apply-patch+yaml, base: sample, body: {spec: {replicas~: 2}}, query: {fieldManager: b, force~: "true"}}
  - {do: PATCH $object, body: {spec: {template: {spec: {nodeSelector: {beta.kubernetes.io/os: linux}}}}}}

custom-scale:
  count: 15
  steps: [*getScale, *putScale, {do: PATCH $object/scale, type~: *patchType, body: *scale, query: *patchOptions}]
  collection: /apis/$id.example.com/v1/namespaces/$namespace/widgets
  sample: {apiVersion: $id.example.com/v1, kind: Widget, metadata: {name: a}, spec: {replicas: 1, selector: a=b}}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status~: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas, labelSelectorPath~: .spec.selector}}
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {replicas: {type: integer, maximum~: 2}, selector: {type: string}}}}}}

pods:
  kinds: /Pod$
  count: 14
  setup:
  - do: POST $collection
    base: sample
    body:
      metadata: {finalizers~: [example.com/a]}
      spec: {nodeName~: a, terminationGracePeriodSeconds~: !one [0, 5], containers: [{name: web, image: a, resources: {requests: {cpu: "1"}, limits~: {cpu: "2"}}}]}
  - {do: POST /apis/policy/v1/namespaces/$namespace/poddisruptionbudgets, body: {metadata: {name: a}, spec: {selector: !mostly [{}, null], unhealthyPodEvictionPolicy~: AlwaysAllow}}}
  - &budget
    do: PATCH /apis/policy/v1/namespaces/$namespace/poddisruptionbudgets/a/status
    body: {status: {observedGeneration: 1, disruptionsAllowed: !one [0, 1, 2], currentHealthy: !one [0, 1], desiredHealthy: 1}}
  - &phase {do: PATCH $object/status, body: {status: {phase: !mostly [Running, Pending, Failed], conditions: !some [{type: Ready, status: "True"}, {type: PodScheduled, status: "False", reason: A}]}}}
  steps:
  - *budget
  - *phase
  - do: !mostly [POST $object/binding, POST /api/v1/namespaces/$namespace/bindings]
    body: {metadata: *metadata, target: {name: !mostly [a, A_b, ""], kind~: !one [Node, Pod]}}
    query: *options
  - do: POST $object/eviction
    body:
      apiVersion: !mostly [policy/v1, policy/v1beta1, v1]
      kind: Eviction
      metadata: *metadata
      deleteOptions: {gracePeriodSeconds~: !one [0, 3, -1], dryRun~: [All], propagationPolicy~: Foreground, preconditions~: {uid: $uid}}
    query: *options
  - {do: DELETE $object, body: {gracePeriodSeconds: !one [null, 3, 20, 90, -1, 0], propagationPolicy~: Orphan, dryRun~: [All]}}
  - do: !one [PATCH $object/resize, PATCH $object/ephemeralcontainers]
    type: !one [strategic-merge-patch+json, apply-patch+yaml]
    query: *patchOptions
    body:
      apiVersion: v1
      kind: Pod
      metadata: *metadata
      spec:
        activeDeadlineSeconds~: 5
        containers: [{name: !mostly [web, b], image~: b, resources: *resources}]
        ephemeralContainers: [{name: !mostly [d, e, web], image: !mostly [a, b], targetContainerName~: !one [web, x]}]
  - {do: !one [PUT $object/resize, PUT $object/ephemeralcontainers], base: !mostly [current, sample], body: {metadata: *metadata, status~: {phase: Failed}}}
  - {do: !one [GET $object/resize, GET $object/ephemeralcontainers, GET $object/binding, GET $object/eviction], accept~: *table}
  - {do: GET $object/log, query: {container~: !one [web, x, d], tailLines~: !one [1, -1, x], sinceSeconds~: !one [0, 1], limitBytes~: 0, stream~: Stdout}}
  - {do: !one [POST $object/exec, GET $object/attach, GET $object/portforward, GET $object/proxy], query: {container~: x, ports~: !one ["80", x, "99999"], stdout~: 1}}
  watch: {do: GET $collection, query: {watch: 1, resourceVersion: $stale, fieldSelector~: !one [spec.nodeName=, status.phase=Running]}}

tokens:
  kinds: /ServiceAccount$
  count: 15
  setup:
  - {do: POST $collection, base: sample}
  - {do: POST /api/v1/namespaces/$namespace/secrets, body: {metadata: {name: a}}}
  - {do: POST /api/v1/namespaces/$namespace/pods, body: {metadata: {name: a}, spec: {serviceAccountName: !one [$name, b], containers: [{name: a, image: a}]}}}
  steps:
  - do: !mostly [POST $object/token, POST $object-x/token]
    query: *options
    body:
      metadata~: *metadata
      spec:
        audiences: [a]
        expirationSeconds~: !one [0, 599, 600, 4294967297]
        boundObjectRef: !one [null, {kind: !one [Pod, Secret, Node, Other], apiVersion: !mostly [v1, "", a/v1], name: !mostly [a, b, ""], uid~: other}]

approval:
  kinds: /CertificateSigningRequest$
  count: 10
  steps:
  - do: !one [PUT $object/approval, PUT $object/approval, PUT $object/status, PUT $object]
    base: current
    query: *options
    body:
      metadata: *metadata
      spec~: {usages: [server auth]}
      status: {conditions: !some [{type: Approved, status: !mostly ["True", "False", ""]}, {type: !one [Denied, Failed, Other], status: "True"}], certificate~: YQ==}

finalize:
  kinds: /Namespace$
  count: 12
  steps:
  - do: !mostly [PUT $object/finalize, PUT $object, PUT $object/status]
    base: !mostly [current, sample]
    query: *options
    body: {metadata: *metadata, spec: {finalizers: !some [kubernetes, !mostly [example.com/a, a]]}, status~: {phase: !one [Active, Terminating]}}
  - {do: DELETE $object, body: {dryRun~: [All], propagationPolicy~: !one [Orphan, Foreground, Background], preconditions~: {uid~: other, resourceVersion~: $stale}}}
  - {do: PATCH $object, body: {metadata: {finalizers: !some [example.com/a]}}}

reviews:
  count: 30
  steps:
  - &review
    do: !one [POST /apis/authorization.k8s.io/v1/subjectaccessreviews, POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews,
      POST /apis/authorization.k8s.io/v1/namespaces/$namespace/localsubjectaccessreviews]
    query: *options
    body:
      metadata~: &reviewMetadata {name~: a, namespace~: !one [$namespace, a], labels~: {a: b}}
      spec:
        groups: !mostly [["system:masters"], []]
        nonResourceAttributes~: {path: /a, verb: get}
        resourceAttributes: !mostly
        - namespace: !mostly [$namespace, a, ""]
          verb: get
          resource: pods
          labelSelector~: &selector {rawSelector~: a=b, requirements: !some [{key: !mostly [a, ""], operator: !one [In, Exists], values: !some [a]}]}
          fieldSelector~: *selector
        - null
  - *review
  - {do: POST /apis/authentication.k8s.io/v1/tokenreviews, body: {metadata~: *reviewMetadata, spec: {token: !one ["", a, a.b.c], audiences~: [a]}}, accept~: *table}
  - {do: POST /apis/authorization.k8s.io/v1/selfsubjectrulesreviews, body: {spec~: {}}}
  - do: POST /apis/authentication.k8s.io/v1/selfsubjectreviews
    body: {metadata~: *reviewMetadata}
    headers: {Impersonate-User: !one [a, "system:serviceaccount:a:b"], Impersonate-Group~: b, Impersonate-Uid~: c, Impersonate-Extra-A%2fb~: d}
  - {do: !one [GET /apis/authentication.k8s.io/v1/tokenreviews, GET /apis/authentication.k8s.io/v1/tokenreviews/a, GET /api/v1/namespaces/a/bindings]}

discovery:
  count: 40
  steps:
  - do: !join [!mostly ["GET ", "POST ", "DELETE "], /apis/, !one [apps, batch, autoscaling, policy, other, events.k8s.io, authentication.k8s.io, authorization.k8s.io,
      certificates.k8s.io, networking.k8s.io, rbac.authorization.k8s.io, storage.k8s.io, apiextensions.k8s.io, apiregistration.k8s.io, scheduling.k8s.io,
      coordination.k8s.io, node.k8s.io, discovery.k8s.io, flowcontrol.apiserver.k8s.io, resource.k8s.io], !one ["", /, /v1, /v1/, /v2, /v1/other, /v1/watch, /v1/namespaces/a]]
    accept~: !one [application/yaml, text/html, *table]
  - do: !one [GET /api/v1, GET /api/v2, GET /healthz, GET /livez/ping, GET /readyz/etcd, GET /readyz/other, GET /api/v1/pods/a, POST /api/v1/pods, DELETE /api/v1/pods,
      GET /api/v1/namespaces/a/nodes, GET /api/v1/namespaces/kube-public, GET /api/v1/namespaces/A_b/pods, GET /api/v1/namespaces/a%25/pods,
      GET /apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical, GET /apis/apiregistration.k8s.io/v1/apiservices/v1.apps]

status-defaults:
  kinds: /(Node|PersistentVolume|PersistentVolumeClaim|Service|Namespace|Pod)$
  count: 6
  steps:
  - {do: PATCH $object, body: {spec: {type: LoadBalancer}}}
  - do: PATCH $object/status
    body: {status: !mostly [{phase: null, allocatable: null, loadBalancer: {ingress: [{ip: 192.0.2.1}]}, podIP: 10.1.0.1}, null]}
