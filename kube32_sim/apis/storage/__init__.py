"""storage.k8s.io: storage classes, CSI objects and volume attachments."""
