# Accepted differences in verbs, subresources and custom resources, in the format of object_differences.yaml.

not implemented:
  rewordings:
  - reason: The patched document that an error quotes has sorted keys, whereas upstream sorts only the maps that changed.
    pattern: ' patch: Invalid value: "\{.*?\}": '
    replacement: ' patch: '
  differences:
  - reason: Objects that are not stored have no managedFields.
    request: ^POST \S*(reviews|/token)\b
    path: ^body.metadata.managedFields$
  - reason: The server does not record itself as a field manager when it charges a quota or a disruption budget.
    request: /(resourcequotas|poddisruptionbudgets)/
    path: ^body.metadata.managedFields$
    real: kube-apiserver
    example:
      kind: v1/ResourceQuota
      setup:
      - {do: POST $collection, base: sample, body: {spec: {hard: {count/widgets.example.com: null, configmaps: "5"}}}}
      - {do: PATCH $object/status, body: {status: {hard: {configmaps: "5"}, used: {configmaps: "0"}}}}
      - {do: POST /api/v1/namespaces/$namespace/configmaps, body: {metadata: {name: a}, data: {a: b}}}
      - {do: GET $object}
  - reason: An apply configuration is checked before the object is looked up.
    request: /(status|scale)\b.*apply-patch
    real: ^404
    simulated: ^400 invalid object type
    example:
      kind: apps/v1/Deployment
      setup:
      - {do: PATCH $object/status, type: apply-patch+yaml, query: {fieldManager: a, force: "true"}, body: {apiVersion: v1, kind: Pod}}
  - reason: A review with metadata is quoted without the managedFields that upstream has added to it.
    request: '^POST \S*accessreviews\S* +\{"metadata":\{"'
    path: ^errors$
    real: &reviewMetadata '^None|metadata: Invalid value: .*: must be empty'
    simulated: *reviewMetadata
    example:
      kind: v1/ConfigMap
      setup:
      - do: POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews
        body: {metadata: {labels: {a: b}}, spec: {nonResourceAttributes: {path: /, verb: get}}}
  - reason: Custom resources have the same routes as built-in kinds, whereas upstream dispatches them by verb alone.
    request: ^(OPTIONS \S*/widgets/a|POST \S*/widgets/a|P(UT|ATCH) \S*/widgets)\s
    path: ^(code|body.message|body.details)
    simulated: ^None|does not allow this method
  - reason: The Scale of a custom resource has the same column types as that of a built-in kind.
    request: /widgets/a/scale
    path: ^body.columnDefinitions.\d.(format|type)
    example:
      <<: &widget
        collection: /apis/$id.example.com/v1/namespaces/$namespace/widgets
        sample: {apiVersion: $id.example.com/v1, kind: Widget, metadata: {name: a}, spec: {replicas: 1}}
        versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec: &counts {type: object, properties: {replicas: {type: integer, format: int32}}}
                status: *counts
      setup:
      - {do: POST $collection, base: sample}
      - {do: GET $object/scale, accept: application/json;as=Table;v=v1;g=meta.k8s.io}
  - reason: Tables and metadata-only responses include the template generation, which upstream adds to whole objects only.
    request: /daemonsets.*as=
    path: metadata.annotations
    real: ^None
    example:
      kind: apps/v1/DaemonSet
      setup:
      - {do: POST $collection, base: sample}
      - {do: GET $object, accept: application/json;as=Table;v=v1;g=meta.k8s.io}

intended:
  differences:
  - reason: The 415 for a board's PATCH names the profile that accepts it.
    request: ^PATCH
    path: ^body.message$
    simulated: only the kube32 profile accepts
    example:
      kind: coordination.k8s.io/v1/Lease
      setup:
      - {do: POST $collection, base: sample}
      - {do: PATCH $object, type: json, body: {}}
  - reason: Bad input gets a 4xx response, never a 500.
    path: ^code$
    real: ^500
    simulated: ^4
  - reason: Errors about Secrets omit their contents.
    request: ^P\w+ \S*/secrets
    simulated: secret contents redacted
    example:
      kind: v1/Secret
      setup:
      - {do: POST $collection, raw: '[]'}
  - reason: Errors about Secrets omit the patched document.
    request: ^PATCH \S*/secrets
    real: ' patch: '
    example:
      kind: v1/Secret
      setup:
      - {do: POST $collection, base: sample}
      - {do: PATCH $object, body: {data: 1}}
  - reason: The error quotes the request body, whose key order comes from each server's earlier response.
    request: ^PUT
    real: &quoted Object '\w+' is missing in
    simulated: *quoted
    example:
      <<: *widget
      setup:
      - {do: POST $collection, base: sample}
      - {do: PUT $object, base: current, body: {kind: null}}
  - reason: Go iterates over conflicting field managers in random order. The message is sorted, and is compared.
    request: apply-patch
    path: ^body.details.causes.\d+.(message|field)
    random: true
  - reason: Server-side apply to the scale of a custom resource works. Upstream fails to convert the Scale.
    real: 'convert CR to an invalid group/version: autoscaling/v1'
    example:
      <<: *widget
      setup:
      - {do: POST $collection, base: sample}
      - {do: PATCH $object/scale, type: apply-patch+yaml, query: {fieldManager: a, force: "true"}, body: {apiVersion: autoscaling/v1, kind: Scale, metadata: {name: a}, spec: {replicas: 2}}}
  - reason: Messages do not name the Go types and files of upstream's custom resource handling.
    path: ^body.message
    real: customresource_handler.go|but is int64 in converted object
  - reason: A write to the status of a missing Service does not try to create the Service.
    request: /services/\w+/status
    simulated: ^404
    example:
      kind: v1/Service
      setup:
      - {do: PUT $object/status, base: sample}
  - reason: Upstream discards all managedFields if a part of the request that it ignores does not match the schema.
    request: /widgets
    path: ^body.metadata.managedFields$
    real: ^None
    example:
      <<: *widget
      setup:
      - {do: POST $collection, base: sample}
      - {do: PUT $object, base: current, body: {status: {replicas: {a: b}}}}
  - reason: A scale write that keeps the replica count does not split its owner into two entries with the same name.
    path: ^body.metadata.managedFields$
    real: >-
      \{('manager': '[\w-]+', 'operation': 'Update', )?'apiVersion': '[^']*', 'fieldsType': 'FieldsV1', 'fieldsV1':
      \{'f:spec': \{'f:replicas': \{\}\}\}(, 'manager': '[\w-]+', 'operation': 'Update')?\}
  - reason: Go iterates over the properties of a schema in random order.
    request: /widgets
    path: ^(errors|warnings).order
    random: true
  - reason: Extra path segments after a custom resource's subresource are not ignored.
    request: /widgets/a/status/a
    simulated: ^404
    example:
      <<: *widget
      setup:
      - {do: POST $collection, base: sample}
      - {do: GET $object/status/a}
  - reason: UID preconditions are honored in `bindings` and in the Scale of a custom resource, where upstream ignores them.
    request: /bindings|/widgets/a/scale
    simulated: UID in precondition
    example:
      kind: v1/Pod
      setup:
      - {do: POST $collection, base: sample}
      - {do: POST /api/v1/namespaces/$namespace/bindings, body: {metadata: {name: $name, uid: other}, target: {name: a}}}
  - reason: Upstream picks the JSON or YAML decoder at random for a webhook response of type text/plain.
    real: &garbage "failed: couldn't get version/kind"
    simulated: *garbage
    random: true
  - reason: A PUT or apply that creates an object drops its deletion fields, as a POST does.
    request: ^P(UT|ATCH) .*"deletion(Timestamp|GracePeriodSeconds)":("2001|5)|^GET
    path: deletion(Timestamp|GracePeriodSeconds)$
    real: ^(5$|2001|\{\})
    simulated: ^None
  - reason: Storage version hashes are opaque.
    path: storageVersionHash$
    example:
      kind: v1/ConfigMap
      setup:
      - {do: GET /apis/storage.k8s.io/v1}
      - {do: GET /apis/autoscaling/v2}

version:
  rewordings:
  - reason: For a failed rule, 1.36 reports a scalar's value and omits other values. 1.34 reports the type (validateExpressions).
    pattern: '(Invalid value): (?:\\?"[^"]*"|[\w.+-]+)(?=: (?:bad|very bad|failed rule))|(\b(?:spec|status)(?:\.(?:count|text|port|list|map|nested|entries\[\d\]\.value))?: Duplicate value): (?:\\?"[^"]*"|[\w.+-]+)'
    replacement: '\1\2'
  differences:
  - reason: 1.36 also checks the format of integers (recorded in cases/crd/schema.json).
    request: /widgets
    real: ^None
    simulated: Checked value must be of type
    example:
      <<: *widget
      setup:
      - {do: POST $collection, base: sample, body: {spec: {replicas: 4294967296}}}
  - reason: 1.36 does not track the metadata in status writes to custom resources (GetResetFields).
    request: /widgets
    path: metadata.managedFields
    real: "'f:metadata'[^]]*'subresource': 'status'"
  - reason: 1.36 renames qualified names (content.IsLabelKey).
    request: labelSelector
    real: a qualified name must
    simulated: a valid label key must
    example:
      kind: v1/ConfigMap
      setup:
      - {do: GET $collection, query: {labelSelector: a/b/c}}
  - reason: 1.36 does not track the metadata in status writes to custom resources, even for a manager with other fields.
    request: /widgets
    path: managedFields.\d.fieldsV1.f:metadata$
    simulated: ^None
    example:
      <<: *widget
      setup:
      - {do: POST $collection, base: sample}
      - {do: PATCH $object/status, body: {metadata: {labels: {a: b}}, status: {replicas: 1}}}
