# Two requests for ConfigMaps are told to come again, and what is created is created though its answer is lost.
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
    - name: lost-answer
      match: {resources: [configmaps], verbs: [create]}
      times: 1
      effect: {status: 500, when: After}
