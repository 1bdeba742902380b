{{- define "agenthub.object.dashboards" }}
{{- /* One ConfigMap each, because kubectl apply takes 256 KiB. The first has the name of a combined ConfigMap
with all dashboards, so that kubectl apply leaves no outdated copies. */}}
{{- $name := printf "%s-dashboards" (include "agenthub.name" . | trunc 40 | trimSuffix "-") }}
{{- /* An installed ConfigMap with all dashboards keeps them, because Grafana may mount it by its name. */}}
{{- $installed := lookup "v1" "ConfigMap" (.Values.dashboards.namespace | default (include "agenthub.namespace" .)) $name }}
{{- $isCombined := hasKey ($installed.data | default dict) "agenthub-tasks.json" }}
{{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
{{- $suffix := base $path | trimPrefix "agenthub" | trimSuffix ".json" | trimSuffix "-agents" }}
{{- if not (and $isCombined $suffix) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}{{ $suffix }}
  {{- with $.Values.dashboards.namespace }}
  namespace: {{ . | quote }}
  {{- end }}
  labels:
    {{- include "agenthub.labels" $ | nindent 4 }}
    {{- with $.Values.dashboards.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $.Values.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
{{- end }}
  {{ base $path }}: |-
    {{- $.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}
{{- if .Values.dashboards.enabled }}
{{- include "agenthub.patched" (list . "agenthub.object.dashboards") }}
{{- end }}
