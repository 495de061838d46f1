# One of three boards loses power. Its pods move after 330 seconds and do not return when it recovers.
apiVersion: sim.kube32.io/v1alpha1
kind: Scenario
metadata:
  name: node failure
spec:
  cluster:
    nodes: 3
    board: cardputer
  steps:
    - apply: ../../manifests/blinky.yaml
    - wait: {object: deployment/blinky, for: condition=Available}

    - at: 20s
      fail: {node: esp32-node-02, fault: stopped}
    - at: 40s
      name: the node is unreachable but its pods still exist
      assert:
        - object: node/esp32-node-02
          has: {status: {conditions: [{type: Ready, status: Unknown}]}}
        - {pods: app=blinky, count: 3}

    - at: 6m
      name: the pods have moved
      assert:
        - {pods: app=blinky, count: 3, notOn: esp32-node-02, phase: Running}
        - {event: Evicted, count: 1}
        - object: deployment/blinky
          has: {status: {readyReplicas: 3}}

    - heal: esp32-node-02
    - advance: 1m
    - name: the pods do not move back
      assert:
        - object: node/esp32-node-02
          has: {status: {conditions: [{type: Ready, status: "True"}]}}
        - {pods: app=blinky, notOn: esp32-node-02}
