"""The controller runtime: listers, work queues, actions, events and leader election."""
