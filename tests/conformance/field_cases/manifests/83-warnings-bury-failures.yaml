apiVersion: v1
kind: Pod
metadata: {name: agent}
spec:
  initContainers:
  - {name: first, image: "agent:1", command: [agent, configure]}
  - {name: second, image: "agent:1", command: [agent, migrate]}
  - {name: third, image: "agent:1", command: [agent, register]}
  containers: [{name: main, image: "agent:1"}]
