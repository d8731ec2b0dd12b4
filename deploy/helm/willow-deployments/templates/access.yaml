apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
rules:
- { apiGroups: [apps], resources: [deployments], verbs: [get, list, watch, patch] }
# While a version waits, the controller brings the numbers of pods up to date.
- { apiGroups: [apps], resources: [deployments/status], verbs: [patch] }
# ReplicaSets have these numbers, and show whether a paused rollout has begun. Their annotations guard "kubectl rollout undo",
# and tell Kubernetes that scaling is complete. While a version is queued, the controller also scales the last one up from zero.
- { apiGroups: [apps], resources: [replicasets], verbs: [list, patch] }
- { apiGroups: [batch], resources: [jobs], verbs: [get, list, watch, patch] }
- { apiGroups: ["", events.k8s.io], resources: [events], verbs: [create, patch] }
# Its uid tells this cluster from another one with the same name.
- { apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get] }
# For limits as objects.
- { apiGroups: [willow.dev], resources: [limits], verbs: [get, list, watch] }
- { apiGroups: [willow.dev], resources: [limits/status], verbs: [patch] }
- { apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], resourceNames: [limits.willow.dev], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "deployments.name" . }} }
subjects:
- { kind: ServiceAccount, name: {{ include "deployments.name" . }}, namespace: {{ .Release.Namespace }} }
---
# The ConfigMap willow-limits has the rules that the controller has made. By willow-rollouts, it notices a restore of Willow.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
  namespace: {{ .Release.Namespace }}
rules:
- { apiGroups: [""], resources: [configmaps], verbs: [create] }
- { apiGroups: [""], resources: [configmaps], resourceNames: [willow-limits, willow-rollouts], verbs: [get, update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "deployments.meta" . | nindent 2 }}
  namespace: {{ .Release.Namespace }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "deployments.name" . }} }
subjects:
- { kind: ServiceAccount, name: {{ include "deployments.name" . }}, namespace: {{ .Release.Namespace }} }
