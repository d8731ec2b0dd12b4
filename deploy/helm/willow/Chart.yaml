apiVersion: v2
name: willow
description: "Willow: locks, limits and a work queue. Three nodes that replace each other."
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
home: https://github.com/willow-project/willow
sources:
- https://github.com/willow-project/willow
