# Throttle two ConfigMap list requests, and return an error for one create request that succeeded.
apiVersion: sim.kube32.io/v1alpha1
kind: FaultScenario
metadata: {name: cluster}
spec:
  seed: 1
  rules:
    - name: busy
      match: {resources: [configmaps], verbs: [list]}
      times: 2
      effect: {status: 429, retryAfter: 1}
    - name: lost-response
      match: {resources: [configmaps], verbs: [create]}
      times: 1
      effect: {status: 500, when: After}
