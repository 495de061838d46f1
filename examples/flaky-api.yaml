# Common API server failures, for testing operators. See docs/how-to/faults.md.
apiVersion: sim.kube32.io/v1alpha1
kind: FaultScenario
metadata:
  name: cluster
spec:
  seed: 7
  rules:
    # Expire every third watch, which forces the client to list again.
    - name: compacted
      match: {verbs: [watch]}
      every: 3
      effect: {status: 410}
    # Close the other watches after 20 events, as a load balancer might.
    - name: cut-watches
      match: {verbs: [watch]}
      effect:
        watch: {afterEvents: 20, ending: Close}
    # Simulate conflicts with concurrent writers.
    - name: conflicts
      match: {verbs: [update]}
      probability: 0.2
      effect: {status: 409}
    # Throttle every tenth write.
    - name: busy
      match: {verbs: [create, update, patch, delete]}
      every: 10
      effect: {status: 429, retryAfter: 1}
    # Time out after committing the write, so that a retry finds it already applied.
    - name: lost-responses
      match: {verbs: [create, update, patch]}
      probability: 0.05
      effect: {status: 504, when: After}
    # Add network latency.
    - name: slow
      match: {verbs: [get, list]}
      probability: 0.5
      effect: {latency: 20ms, latencyMost: 200ms}
