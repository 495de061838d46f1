apiVersion: v2
name: lamp
description: A lamp that blinks, with everything that a chart may have around it
type: application
version: 1.0.0
appVersion: "1"
kubeVersion: ">=1.25.0-0"
