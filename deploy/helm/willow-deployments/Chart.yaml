apiVersion: v2
name: willow-deployments
description: Rollouts that wait in line in Willow. The controller, and the policies that hold new versions back.
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/willow-project/willow
sources:
- https://github.com/willow-project/willow
