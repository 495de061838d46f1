# Schemas, pruning, defaults, validation rules and versions of custom resources.
anchors:
- &junk !one [null, null, 1, 1.5, a, true, [], {}, [null], {a: null}]
- &spec !one
  - text: !mostly [!one ["", a, ab, abcdef, é, "2001-01-01", 10.1.0.1, 1h, YQ==], *junk]
  - count: !mostly [!one [0, 1, 2, 4, 7, -1, 3000000000], *junk]
  - ratio: !mostly [!one [0, 0.5, 1, 2.25], *junk]
  - port: !mostly [!one [1, a, 50%], *junk]
  - list: !mostly [!some [a, a, b, abc, *junk], *junk]
  - entries: !mostly [!some [{name: a, value~: 1}, {name: b, value: !one [1, 2, null], other~: 1}, !mostly [{name: c}, {name: a}, {}, null]], *junk]
  - map: !mostly [{a: !one [1, 5], b.c~: 2, d~: *junk}, *junk]
  - nested: !mostly [{a~: x, b~: !one [x, z, null], other~: 1}, *junk]
  - free: !mostly [{a: *junk, known~: {other: 1}}, *junk]
  - embedded: !mostly [{apiVersion: !mostly [v1, "", a/b/c, 1], kind: !mostly [Pod, null, a b], metadata~: {name: !one [a, a/b, 1], other~: 1, labels~: {"!": a}}, spec~: {a: 1}}, *junk]
  - other: *junk
- &rule {message~: bad, messageExpression~: !one ["'very ' + 'bad'", "''"], reason~: !one [FieldValueForbidden, FieldValueRequired, FieldValueDuplicate]}
- &immutable {<<: *rule, rule: self == oldSelf}
- &schema
  type: object
  required~: [count]
  x-kubernetes-validations~: [{<<: *rule, rule: !one [self.count < 4, "!has(self.text) || self.text != 'a'"], fieldPath~: .count}]
  properties:
    text: !one
    - {type: string, minLength~: 2, maxLength~: 4, pattern~: ^a, enum~: [ab, abc], default~: ab, nullable~: true}
    - {type: string, format: !one [date, date-time, ipv4, duration, byte, uuid, hostname, email, uri, cidr]}
    - {type: string, maxLength: 5, x-kubernetes-validations: [!one [*immutable, {<<: *rule, rule: "self.matches('^a+$')"}, {rule: isIP(self)}]]}
    count: {type: integer, format~: int32, minimum~: 1, maximum: 4, exclusiveMaximum~: true, multipleOf~: 2, default~: 2, x-kubernetes-validations~: [{<<: *rule, rule: !one [self >= oldSelf, 4 / self > 0]}]}
    ratio: {type: number, minimum~: 0.5, maximum~: 2, multipleOf~: 0.5, not~: {enum: [1]}, nullable~: true}
    port: {x-kubernetes-int-or-string: true, anyOf~: [{type: integer}, {type: string}], pattern~: "%$", x-kubernetes-validations~: [{rule: type(self) == int}]}
    list: {type: array, items: {type: string, maxLength: 2, default~: d}, minItems~: 1, maxItems: 2, x-kubernetes-list-type: !one [set, atomic], x-kubernetes-validations~: [*immutable]}
    entries:
      type: array
      maxItems: 5
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items: {type: object, required: [name], properties: {name: {type: string, default~: a}, value: {type: integer, default~: 1, x-kubernetes-validations~: [*immutable]}}}
    map: {type: object, additionalProperties: {type: integer, maximum~: 3, nullable~: true, default~: 1}, maxProperties~: 1, minProperties~: 1, x-kubernetes-map-type~: atomic}
    nested: !one
    - {type: object, default~: {}, properties: &pair {a: {type: string, default~: d}, b: {type: string}}, x-kubernetes-validations~: [*immutable]}
    - {type: object, properties: *pair, oneOf~: &either [{required: [a]}, {required: [b]}], anyOf~: *either, allOf~: *either}
    free: {type: object, x-kubernetes-preserve-unknown-fields: true, properties~: {known: {type: object}}}
    embedded: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
- &version
  name: v1
  served: true
  storage: true
  subresources: !mostly [{status: {}}, null]
  schema: {openAPIV3Schema: {type: object, properties: {spec: *schema, status: *schema}}}
  selectableFields: [{jsonPath: .spec.count}, {jsonPath: .spec.text}]
  additionalPrinterColumns: !some
  - &column {name: A, type: !one [string, string, integer, number, boolean, date], priority~: 1,
      jsonPath: !one [.spec.text, .spec.count, .spec.ratio, .spec.list, .spec.map, ".spec.entries[*].name", '.spec.entries[?(@.name=="b")].value']}
  - {<<: *column, name: B}
- &options {fieldValidation~: !one [Strict, Ignore]}
- &table application/json;as=Table;v=v1;g=meta.k8s.io

schemas: &custom
  count: 60
  collection: /apis/$id.example.com/v1/namespaces/$namespace/widgets
  sample: {apiVersion: $id.example.com/v1, kind: Widget, metadata: {name: a}, spec: {count: 2}}
  versions: [*version]
  steps:
  - {do: POST $collection, base: sample, body: {metadata: {name: b}, spec: *spec, status~: *spec}, query: {<<: *options, dryRun: All}}
  - {do: POST $collection, body: {apiVersion: $apiVersion, kind: Widget, metadata: {name: b}, spec: *spec}, query: {dryRun: All}}
  - {do: PUT $object, base: current, body: {spec: *spec, status~: *spec}, query: *options}
  - {do: PATCH $object, body: {spec: *spec}}
  - {do: PATCH $object/status, body: {status: *spec, spec~: *spec}}
  - {do: PATCH $object/status, type: apply-patch+yaml, base: sample, body: {metadata: {labels: null}, spec: null, status: *spec}, query: {fieldManager: a}}
  - &apply {do: PATCH $object, type: apply-patch+yaml, base: sample, body: {spec: *spec, status~: *spec}, query: {fieldManager: !one [a, b], force~: "true"}}
  - {do: GET $collection, accept: *table, query: {fieldSelector~: !one [spec.count=2, spec.text=, spec.ratio=1]}}

versions:
  <<: *custom
  count: 30
  versions:
  - *version
  - {<<: *version, name: v2, storage: false, deprecated~: true}
  - {name: v3, served: false, storage: false, schema: {openAPIV3Schema: {type: object}}}
  steps:
  - *apply
  - {<<: *apply, do: &v2 PATCH /apis/$id.example.com/v2/namespaces/$namespace/widgets/a, body: {apiVersion: $id.example.com/v2, spec: *spec}}
  - {do: !one [*v2, PATCH $object], body: {spec: *spec}}
  - {do: !join [GET /apis/$id.example.com/, !one [v1, v2, v3], !one [/widgets, /widgets/a, /namespaces/$namespace/widgets/a, /namespaces/a/widgets]], accept~: *table}

conversion:
  <<: *custom
  conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [!mostly [v1, v1beta1]], clientConfig: {url: $webhook, caBundle: $bundle}}}
  versions:
  - &open {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
  - {<<: *open, name: v2, storage: false}
  count: 30
  steps:
  # `fault` tells the webhook how to misbehave.
  -
    do: POST /apis/$id.example.com/v2/namespaces/$namespace/widgets
    base: sample
    body: &faulty
      apiVersion: $id.example.com/v2
      metadata: {name: !one [a, b]}
      fault: !one [none, none, failure, html, status, uid, result, empty, version, kind, name, labels, label-type, relabel]
  - {do: *v2, body: {<<: *faulty, metadata: {}}}
  - {do: GET /apis/$id.example.com/v2/namespaces/$namespace/widgets/a}

definitions:
  <<: *custom
  count: 14
  versions: [{<<: *open, subresources~: {status: {}}}, {<<: *open, name: !one [v2, v1beta1], storage: false}]
  setup:
  - {do: POST $collection, base: sample, body: {metadata: {finalizers: [example.com/a]}}}
  - {do: GET /apis/$id.example.com/v1, until: widgets}
  - !one [{do: GET $object}, {do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.$id.example.com, query: {dryRun: All}}]
  steps:
  - {do: !one [GET /apis/$id.example.com/v1, GET /apis/$id.example.com/v9, GET /apis/$id.example.com/v1/other, GET /apis/$id.example.com/v1/widgets/a]}
  - do: !one [PUT $collection, PATCH $collection, POST $object, POST $object/status, DELETE $object/status, OPTIONS $object, GET $object/scale,
      GET $object/status/a, POST /apis/$id.example.com/v1/widgets, DELETE /apis/$id.example.com/v1/widgets]
    base: sample
  - {do: !one [POST $collection, PUT $object, PATCH $object], raw: !one ["", "null", "[]", "{}", '{"kind":"Widget"}', '{"apiVersion":"$apiVersion","kind":"Widget"}']}
  - {do: POST $collection, base: sample, body: {metadata: !one [{name: A_b}, {name: b, finalizers: [a]}, {name: c, labels: {a: 1}}, {name: d, labels: {"!": a}}, null]}}
  - {do: DELETE /apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.$id.example.com, body: {preconditions: {uid: other}}}
