# An API server on a bad day, for operators to be tried with: docs/faults.md goes through it.
apiVersion: sim.kube32.io/v1alpha1
kind: FaultScenario
metadata:
  name: cluster
spec:
  seed: 7
  rules:
    # Every third watch finds that the past it wants to go on from has been compacted: list anew.
    - name: compacted
      match: {verbs: [watch]}
      every: 3
      effect: {status: 410}
    # The others are closed after twenty events, as by a load balancer that has enough.
    - name: cut-watches
      match: {verbs: [watch]}
      effect:
        watch: {afterEvents: 20, ending: Close}
    # Somebody else was quicker, now and then.
    - name: conflicts
      match: {verbs: [update]}
      probability: 0.2
      effect: {status: 409}
    # Come again later.
    - name: busy
      match: {verbs: [create, update, patch, delete]}
      every: 10
      effect: {status: 429, retryAfter: 1}
    # The write happened, and nobody was told: who tries again may find it done.
    - name: lost-answers
      match: {verbs: [create, update, patch]}
      probability: 0.05
      effect: {status: 504, when: After}
    # Far away.
    - name: slow
      match: {verbs: [get, list]}
      probability: 0.5
      effect: {latency: 20ms, latencyMost: 200ms}
