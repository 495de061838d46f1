# The Blinky resource, which describes an LED that blinks on a number of boards.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: blinkies.example.com
spec:
  group: example.com
  scope: Namespaced
  names:
    kind: Blinky
    plural: blinkies
    singular: blinky
    shortNames: [blk]
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Boards, type: integer, jsonPath: .spec.boards}
        - {name: Lit, type: integer, jsonPath: .status.lit}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              properties:
                boards: {type: integer, minimum: 1, maximum: 100, default: 1}
                image: {type: string, minLength: 1, default: "blinky:1.4"}
                period: {type: number, minimum: 0.1, default: 1}
            status:
              type: object
              properties:
                deployment: {type: string}
                lit: {type: integer}
                led: {type: string, enum: ["on", "off"]}
