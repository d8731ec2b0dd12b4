{{/* The name of all objects. Pods get a suffix, and must still be valid host names. */}}
{{- define "willow.name" -}}
{{- $name := ternary .Release.Name (printf "%s-willow" .Release.Name) (contains "willow" .Release.Name) -}}
{{- $name | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{/* By this, Services and policies find the pods. It can never change. */}}
{{- define "willow.selector" -}}
app.kubernetes.io/name: willow
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "willow.labels" -}}
{{ include "willow.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{- define "willow.meta" -}}
namespace: {{ .Release.Namespace }}
labels:
  {{- include "willow.labels" . | nindent 2 }}
  {{- with .Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* The user's labels of each pod. */}}
{{- define "willow.podLabels" -}}
{{- with merge (dict) .Values.podLabels .Values.commonLabels }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* The image of each container, and how it is confined. */}}
{{- define "willow.container" -}}
{{- with .Values.image -}}
image: "{{ .repository }}{{ ternary (printf ":%s" (.tag | default $.Chart.AppVersion)) (printf "@%s" .digest) (empty .digest) }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
{{- end }}

{{/* The user's affinity, with the term that keeps two nodes from sharing a host. */}}
{{- define "willow.affinity" -}}
{{- $selector := dict "matchLabels" (include "willow.selector" . | fromYaml) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- if eq .Values.spread "preferred" }}
{{- $term = dict "weight" 100 "podAffinityTerm" $term }}
{{- end }}
{{- $key := printf "%sDuringSchedulingIgnoredDuringExecution" .Values.spread }}
{{- $affinity := deepCopy .Values.affinity }}
{{- $apart := $affinity.podAntiAffinity | default (dict) }}
{{- $apart = set $apart $key (prepend (get $apart $key | default list) $term) }}
{{- toYaml (set $affinity "podAntiAffinity" $apart) }}
{{- end }}

{{- define "willow.spreadConstraints" -}}
{{- /* Some clusters have only one zone. */}}
{{- $zones := dict "topologyKey" "topology.kubernetes.io/zone" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" }}
{{- $selector := dict "matchLabels" (include "willow.selector" . | fromYaml) }}
{{- $constraints := list }}
{{- range .Values.topologySpreadConstraints | default (list $zones) }}
{{- $constraints = append $constraints (set (deepCopy .) "labelSelector" (.labelSelector | default $selector)) }}
{{- end }}
{{- toYaml $constraints }}
{{- end }}

{{/* Where the backups are. Empty if they are off. */}}
{{- define "willow.backups" -}}
{{- with .Values.backup }}
{{- if and .s3 .claim }}
{{- fail "backups go to one place: set either backup.s3 or backup.claim" }}
{{- end }}
{{- if and (not .s3) (not .claim) (or .restore .keySecret .credentialsSecret .interval .retention) }}
{{- fail "backups need a place: set backup.s3 or backup.claim" }}
{{- end }}
{{- ternary "/backups/willow" .s3 (not (empty .claim)) }}
{{- end }}
{{- end }}

{{/* The domain in which each pod has a name of its own. */}}
{{- define "willow.domain" -}}
{{ include "willow.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The addresses of all nodes. Arguments: the root, what is in front of each name, and the port. */}}
{{- define "willow.addresses" -}}
{{- $root := index . 0 -}}
{{- $addresses := list -}}
{{- range until (int $root.Values.nodes) -}}
{{- $host := printf "%s-%d.%s" (include "willow.name" $root) . (include "willow.domain" $root) -}}
{{- $addresses = append $addresses (printf "%s%s:%d" (index $ 1) $host (index $ 2)) -}}
{{- end -}}
{{- join "," $addresses -}}
{{- end }}

{{/* By these variables, commands in a pod reach the cluster, with the token that the pod has in /access. */}}
{{- define "willow.connection" -}}
- name: WILLOW_SERVER
  value: {{ include "willow.addresses" (list . "https://" 7070) | quote }}
- name: WILLOW_CA_FILE
  value: /certificates/clients/tls-ca.pem
- name: WILLOW_TOKEN_FILE
  value: /access/token
{{- end }}

{{/* The labels of the pod that updates the nodes. It is no node, so it must not have those of `willow.selector`. */}}
{{- define "willow.updates" -}}
app.kubernetes.io/name: willow-updates
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The labels that the pods of all push workers have. */}}
{{- define "willow.push" -}}
app.kubernetes.io/name: willow-push
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The files of a secret. Those from cert-manager have other names. Argument: the names that the server expects. */}}
{{- define "willow.files" -}}
{{- $root := index . 0 -}}
{{- range $at, $name := slice . 1 }}
- { key: {{ ternary (index (list "ca.crt" "tls.crt" "tls.key") $at) $name (eq $root.Values.certificates.from "cert-manager") }}, path: {{ $name }} }
{{- end }}
{{- end }}
