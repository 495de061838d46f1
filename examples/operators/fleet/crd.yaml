# The Fleet resource, which runs one image on several board types.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: fleets.example.com
spec:
  group: example.com
  scope: Namespaced
  names:
    kind: Fleet
    plural: fleets
    singular: fleet
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Ready, type: integer, jsonPath: .status.ready}
        - {name: Image, type: string, jsonPath: .spec.image}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [image, groups]
              properties:
                image: {type: string, minLength: 1}
                groups:
                  type: array
                  minItems: 1
                  maxItems: 10
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [board]
                  items:
                    type: object
                    required: [board, replicas]
                    properties:
                      board: {type: string, maxLength: 40}
                      replicas: {type: integer, minimum: 0}
            status:
              type: object
              properties:
                observedGeneration: {type: integer}
                ready: {type: integer}
