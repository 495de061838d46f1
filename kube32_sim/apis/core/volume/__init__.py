"""PersistentVolume and PersistentVolumeClaim."""
