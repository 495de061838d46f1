# A pod that does not fit stays Pending until another pod is deleted.
apiVersion: sim.kube32.io/v1alpha1
kind: Scenario
metadata:
  name: full boards
spec:
  cluster: {nodes: 1, board: esp32-c3}
  steps:
    - create:
        - &large
          apiVersion: v1
          kind: Pod
          metadata: {name: first}
          spec:
            containers: [{name: app, image: app:1, resources: {requests: {memory: 150Ki}}}]
        - <<: *large
          metadata: {name: second}
    - wait: {object: pod/first, for: "jsonpath={.status.phase}=Running"}
    - assert:
        - object: pod/second
          has: {status: {phase: Pending, conditions: [{type: PodScheduled, reason: Unschedulable}]}}
        - {event: FailedScheduling, about: pod/second}
    - delete: pod/first
    - wait: {object: pod/second, for: condition=Ready, timeout: 2m}
    - assert: {absent: pod/first}
