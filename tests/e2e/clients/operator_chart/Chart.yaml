apiVersion: v2
name: operator
description: Combines the features that popular operator charts depend on.
version: 1.0.0
