# The verbs and options that all kinds share.
anchors:
- &accept !one
  - application/yaml
  - "*/*"
  - application/*
  - text/html
  - text/html, application/json;q=0.5
  - application/json;q=0.1, application/yaml
  - application/json;as=Table;v=v1;g=meta.k8s.io
  - application/json;as=Table;v=v1beta1;g=meta.k8s.io
  - application/json;as=Table;v=v9;g=meta.k8s.io
  - application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io
  - application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io
  - application/json;as=Other;v=v1;g=meta.k8s.io, application/json
- &write
  dryRun~: !mostly [All, "", Some, [All, All]]
  fieldManager~: !mostly [!one [a, b], "", "a\tb"]
  fieldValidation~: !mostly [Strict, Ignore, Warn, strict]
- &apply {<<: *write, fieldManager: !one [a, b], force~: !mostly ["true", "false", ""]}
- &metadata !mostly
  - labels~: {a~: !one [x, "1", null], b: !one [x, z]}
    annotations~: !one [{a: x}, {a: null}, {b: z}, {}, null]
    finalizers~: !some [example.com/a, example.com/b, orphan, foregroundDeletion]
    ownerReferences~: !some [{apiVersion: v1, kind: Pod, name: a, uid: a, controller~: true}, {apiVersion: v1, kind: Pod, name: b, uid: b}]
    resourceVersion~: !one [$version, $stale, "", "0", null]
  - {uid: !one [$uid, other, "", null]}
  - {namespace: !one [$namespace, other, "", null]}
  - {generation: 7}
  - {creationTimestamp: !one [null, "2001-01-01T00:00:00Z"]}
  - {deletionTimestamp: !one [null, "2001-01-01T00:00:00Z"]}
  - {deletionGracePeriodSeconds: 5}
  - {managedFields: !one [[], [{}], null]}
  - {unknown: 1}
- &body !mostly
  - {metadata: *metadata}
  - {unknown: 1}
  - {kind: !one [null, Other]}
  - {apiVersion: !one [null, v9]}
- &change !mostly [*body, *body, {metadata: {name: !one [other, null]}}]
- &delete
  gracePeriodSeconds~: !one [0, 5, 60, -1]
  propagationPolicy~: !mostly [!one [Orphan, Foreground, Background], other]
  orphanDependents~: !one [true, false]
  dryRun~: !mostly [[All], [Some]]
- &preconditions {uid~: !one [$uid, other, ""], resourceVersion~: !one [$version, $stale, ""]}
- &selector !mostly [scenario=$id, "scenario=$id,a", "scenario=$id,!b", "scenario in ($id),b notin (x)", "scenario==$id,a>0"]
- &pointer !one [/metadata/labels/a, /metadata/labels/b, /metadata/annotations, /metadata/annotations/a~1b, /metadata/finalizers/0,
    /metadata/finalizers/-, /metadata/finalizers/-1, /unknown, /unknown/a, metadata]

verbs: &verbs
  # The real server's own controllers write the excluded kinds, at unpredictable times.
  kinds: ^(?!.*/(APIService|CustomResourceDefinition|FlowSchema)$)
  count: 12
  steps:
  - {do: !mostly [GET $object, GET $object/status, GET $object/other, GET $object-x], accept: *accept, query: {includeObject~: !one [None, Object, Metadata, other]}}
  - {do: GET $collection, accept~: *accept, query: {labelSelector: *selector, fieldSelector~: !one [metadata.name=$name, metadata.namespace!=a]}}
  - {do: POST $collection, base: sample, body: *body, query: *write, accept~: *accept, type~: !one [yaml, xml, json; charset=utf-8]}
  - {do: POST $collection, base: sample, body: {metadata: {name: null, generateName: generated-}}, query: {dryRun: All}}
  - &put {do: PUT $object, base: !one [current, sample], body: *change, query: *write, accept~: *accept}
  - {<<: *put, do: !one [PUT $object, PUT $object/status]}
  - do: &patch !one [PATCH $object, PATCH $object, PATCH $object/status]
    type: !one [merge-patch+json, strategic-merge-patch+json]
    body: *change
    query: *write
    accept~: *accept
  - {do: PATCH $object, body: {metadata: {finalizers: !mostly [[example.com/a], null]}}}
  - do: *patch
    type: json-patch+json
    body: [{op: !mostly [!one [add, remove, replace, test], copy, move, other], path: *pointer, from~: *pointer, value: !mostly [x, null]}]
    query: *write
  - {do: PATCH $object, type: apply-patch+yaml, base: sample, body: *change, query: *apply}
  - {do: *patch, type: apply-patch+yaml, body: {apiVersion: $apiVersion, kind: $kind, metadata: {name: $name, labels~: {b: !one [x, z]}}}, query: *apply}
  - !one
    - {do: DELETE $object, query: *delete, accept~: *accept}
    - {do: DELETE $object, body: {<<: *delete, preconditions: *preconditions}}
    - {do: DELETE $collection, query: {labelSelector: *selector}, body: {<<: *delete, preconditions~: *preconditions}}
    - {do: DELETE $collection, query: {labelSelector: *selector, dryRun: All}, accept: *accept}
  watch:
    do: GET $collection
    query: {watch: 1, resourceVersion: $stale, labelSelector: *selector}
    accept~: !one [application/json;as=Table;v=v1;g=meta.k8s.io, application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io]

custom-verbs:
  <<: *verbs
  kinds: /ConfigMap
  count: 30
  collection: /apis/$id.example.com/v1/namespaces/$namespace/widgets
  sample: {apiVersion: $id.example.com/v1, kind: Widget, metadata: {name: a}, spec: {a: 1}, status: {a: 1}}
  versions:
  - {name: v1, served: true, storage: true, subresources: !mostly [{status: {}}, null], schema: {openAPIV3Schema: {type: object, properties: {
      spec: &any {type: object, x-kubernetes-preserve-unknown-fields: true}, status: *any}}}}

routes:
  kinds: ^(?!.*/(APIService|CustomResourceDefinition|FlowSchema)$)
  count: 4
  steps:
  - do: !one [PUT $collection, PATCH $collection, POST $object, POST $object/status, DELETE $object/status, OPTIONS $object, HEAD $object,
      GET $object/, GET $object/scale, GET $object/status/a, GET $collection/a%25b, GET $collection/a%2Fb, DELETE $collection/a%25b, GET $collection/A_b]
  - do: !one [POST $collection, PUT $object, DELETE $object-x]
    raw: !one ["", "null", "[]", "{}", "1", '{"metadata":1}', '{"kind":"Status","apiVersion":"v1"}', '{"kind":"DeleteOptions","apiVersion":"meta.k8s.io/v1"}']
  - do: !mostly [PATCH $object, PATCH $object-x]
    type: !one [merge-patch+json, strategic-merge-patch+json, json-patch+json, apply-patch+yaml, json]
    query: {fieldManager: a, force~: "true", fieldValidation~: !one [Strict, Ignore]}
    raw: !one ["", "null", "[]", "{}", "1", "[{}]", '{"metadata":null}', '{"metadata":{"labels":{"a":"x","a":"z"}}}']
  - &fields
    do: GET $collection
    query:
      labelSelector: scenario=$id
      fieldSelector: !one [metadata.namespace=$namespace, metadata.namespace=, metadata.uid=a, name=$name, status.replicas=0, status.successful=0,
        status.phase!=Active, spec.nodeName=, spec.host=, spec.unschedulable=false, type=Normal, source=, spec.type=ClusterIP, spec.signerName!=a]
  - *fields

lists:
  kinds: /(ConfigMap|Pod|Event)$
  count: 40
  setup:
  - {do: POST $collection, base: sample}
  - {do: POST $collection, base: sample, body: {metadata: {name: a, labels: {a: "1"}}}}
  - {do: POST $collection, base: sample, body: {metadata: {name: a-b, labels: {a: x, b: ""}}}}
  - {do: POST $collection, base: sample, body: {metadata: {name: z, labels: {b: x}}}}
  steps:
  - do: GET $collection
    query:
      limit: !mostly [!one [1, 2, 3, 4], 0, -1, x, ""]
      continue~: !mostly [$continue, x, e30]
      labelSelector~: *selector
      fieldSelector~: !one [metadata.name=a, metadata.name!=a]
      timeoutSeconds~: !one [5, x]
      timeout~: !mostly [20s, x]
    accept~: *accept
  - do: GET $collection
    query: {resourceVersion: !mostly [$stale, "", "0", x], resourceVersionMatch: !mostly [Exact, other], limit~: 1, continue~: $continue, sendInitialEvents~: "true"}
  - do: GET $collection
    query:
      labelSelector: !join [!mostly [a, "!a", "", in, a/b/c, " b", "-"], !one ["=", "==", "!=", " in ", " notin ", ">", "<", "", " ", ","],
        !one [x, "1", "", "()", "(x,1)", "(x,)", "(,,)", "(x", "(x 1)", "-1", in, "x y"], !mostly ["", ",", ",b", ",!", ")"]]
  - do: GET $collection
    query:
      fieldSelector: !join [!mostly [metadata.name, "", " metadata.name", a], !one ["=", "==", "!=", "", " in "],
        !one [a, "", 'a\,b', 'a\b', 'a\', a=b, a/b, "..", "%"], !mostly ["", ",", ",metadata.name=z"]]
  - {do: DELETE $collection, query: {dryRun: All, limit~: 2, continue~: $continue, labelSelector~: *selector, fieldSelector~: !one [metadata.name=a, a=b], resourceVersionMatch~: Exact, watch~: 1}}
  - {do: DELETE $object, query: {dryRun: All, uid~: other, resourceVersion~: "1", gracePeriodSeconds~: !one [x, ""], propagationPolicy~: "", ignoreStoreReadErrorWithClusterBreakingPotential~: "true"}}
  - {do: GET $object, query: {export~: !one ["true", "false"], watch~: 1, pretty~: "true", limit~: x, resourceVersion~: !one [$stale, x]}}
  watch:
    do: GET $collection
    query:
      watch: !one ["true", "", x]
      fieldSelector: metadata.name=a
      resourceVersion: !one [$stale, "0"]
      resourceVersionMatch~: !mostly [NotOlderThan, Exact]
      sendInitialEvents~: !one ["true", "false"]
      limit~: 1

merging:
  kinds: /(Deployment|DaemonSet)$
  count: 25
  steps:
  - &applyWorkload
    do: PATCH $object
    type: apply-patch+yaml
    query: {fieldManager: !one [a, b, kubectl], force: !one ["true", "false"]}
    body:
      apiVersion: $apiVersion
      kind: $kind
      metadata: {name: $name}
      status~: {observedGeneration: 1}
      spec: &workload
        minReadySeconds~: !one [0, 1, 2, null]
        selector~: {matchLabels: {app: web}}
        template:
          spec:
            nodeSelector~: !one [{a: x}, {b: x}, {}, null]
            securityContext~: !one [{runAsUser: 1}, {}, null]
            tolerations~: !some [{key: a}, {key: b}]
            volumes~: !some [{name: a, emptyDir: {}}, {name: b, secret: {secretName: !one [a, b]}}]
            containers: !some
            - &container
              name: web
              image: !one ["web:1", "web:2"]
              args~: !some [a, b]
              env~: !some [{name: A, value: !one [x, z, ""]}, {name: B}, {name: !mostly [C, A]}]
              ports~: !some [{containerPort: 80, name~: a}, {containerPort: 80, protocol: UDP}, {containerPort: 81}]
              resources~: {limits: {cpu: !one [1, 1000m, "0.5", null]}}
            - {<<: *container, name: b}
            - {<<: *container, name: c}
  - *applyWorkload
  - {do: PATCH $object, type: !mostly [strategic-merge-patch+json, merge-patch+json], body: {spec: *workload}, query: {fieldManager~: a}}
  - do: PATCH $object
    type: strategic-merge-patch+json
    body: !one
    - metadata:
        finalizers: [!one [a.io/a, a.io/b], a.io/c]
        $deleteFromPrimitiveList/finalizers~: [a.io/d]
        $setElementOrder/finalizers~: !some [a.io/a, a.io/b, a.io/c]
        labels~: {$patch: !one [replace, delete, merge, other], a~: x}
    - spec:
        template:
          spec:
            containers: !some [{name: b, $patch: delete}, {name: c, image: c}, {name: d, image: d, env~: [{name: A, $patch: delete}]}, !mostly [{name: web}, {$patch: replace}, {image: a}, 1]]
            $setElementOrder/containers~: [{name: !one [web, d]}, {name: c}]
            volumes~: [{name: a, $retainKeys: !mostly [[name, hostPath], [name], 1], hostPath: {path: /a}}]
  - do: PATCH $object/status
    type: !one [apply-patch+yaml, strategic-merge-patch+json]
    query: {fieldManager: !one [a, b]}
    body: {apiVersion: $apiVersion, kind: $kind, metadata: {name: $name, annotations~: {a: x}}, spec~: {minReadySeconds: 9},
      status: {conditions: !some [{type: A, status: !one ["True", "False"]}, {type: B, status: "True"}]}}

event-groups:
  kinds: /Event$
  count: 16
  steps:
  - do: !join ["GET ", !one [/api/v1, /apis/events.k8s.io/v1], /namespaces/$namespace/events]
    query: {fieldSelector~: !one [reason=Started, source=example.com/a, regarding.name=web, involvedObject.kind=Pod, reportingController=example.com/a]}
    accept~: *accept
  - do: !join ["PATCH ", !one [/api/v1, /apis/events.k8s.io/v1], /namespaces/$namespace/events/$name]
    body: !one [{note: a}, {message: b}, {count: 2}, {deprecatedCount: 3}, {source: {host: a}}, {related: {name: a}}, {metadata: {labels: {a: b}}},
      {series: {count: !one [1, 2], lastObservedTime: "2001-01-02T00:00:00.000000Z"}}]
