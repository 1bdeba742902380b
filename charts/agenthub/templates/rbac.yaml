{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "agenthub.account" . | quote }}
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if .Values.rbac.create }}
{{- $one := .Values.operator.watchNamespace }}
{{- $whole := printf "%s:%s" .Release.Namespace (include "agenthub.operator" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "Role" "ClusterRole" (ne $one "") }}
metadata:
  name: {{ ternary (include "agenthub.operator" .) $whole (ne $one "") }}
  {{- with $one }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
rules:
  {{- include "agenthub.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "RoleBinding" "ClusterRoleBinding" (ne $one "") }}
metadata:
  name: {{ ternary (include "agenthub.operator" .) $whole (ne $one "") }}
  {{- with $one }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ ternary "Role" "ClusterRole" (ne $one "") }}
  name: {{ ternary (include "agenthub.operator" .) $whole (ne $one "") }}
subjects:
  - kind: ServiceAccount
    name: {{ include "agenthub.account" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- if or .Values.operator.watchNodes .Values.operator.manageDefinition }}
---
# Permissions for cluster-scoped objects.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $whole }}:global
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
rules:
  {{- if .Values.operator.watchNodes }}
  - apiGroups: ['']
    resources: [nodes]
    verbs: [get]
  {{- end }}
  {{- if .Values.operator.manageDefinition }}
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [brokerclusters.agenthub.io]
    verbs: [get, patch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $whole }}:global
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $whole }}:global
subjects:
  - kind: ServiceAccount
    name: {{ include "agenthub.account" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
---
# For leader election.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $whole }}:election
  namespace: {{ include "agenthub.leaseNamespace" . | quote }}
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ include "agenthub.lease" . }}]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $whole }}:election
  namespace: {{ include "agenthub.leaseNamespace" . | quote }}
  labels:
    {{- include "agenthub.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $whole }}:election
subjects:
  - kind: ServiceAccount
    name: {{ include "agenthub.account" . | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
