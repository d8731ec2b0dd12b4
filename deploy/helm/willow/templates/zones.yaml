{{- if eq .Values.zones.from "endpoints" }}
{{- $name := include "willow.name" . }}
# For the container that finds the zone of its pod. The server does not get this token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-zone
  {{- include "willow.meta" . | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-zone
  {{- include "willow.meta" . | nindent 2 }}
rules:
# Their names are random, so the rule cannot name them.
- { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-zone
  {{- include "willow.meta" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-zone }
subjects:
- { kind: ServiceAccount, name: {{ $name }}-zone, namespace: {{ .Release.Namespace }} }
{{- end }}
