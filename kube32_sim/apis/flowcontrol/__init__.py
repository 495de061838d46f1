"""flowcontrol.apiserver.k8s.io: FlowSchema and PriorityLevelConfiguration."""
