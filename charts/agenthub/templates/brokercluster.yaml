{{- define "agenthub.object.cluster" }}
apiVersion: agenthub.io/v1alpha1
kind: BrokerCluster
metadata:
  name: {{ include "agenthub.cluster" . | quote }}
  labels:
    app.kubernetes.io/part-of: agenthub
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    {{- with .Values.cluster.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .Values.cluster.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- $given := dict }}
  {{- with .Values.image.pullSecrets }}
  {{- $given = dict "imagePullSecrets" . }}
  {{- end }}
  {{- toYaml (mergeOverwrite $given .Values.cluster.spec) | nindent 2 }}
{{- end }}
{{- if .Values.cluster.enabled }}
{{- $one := .Values.operator.watchNamespace | default .Release.Namespace }}
{{- if ne $one .Release.Namespace }}
{{- fail (printf "operator.watchNamespace is %s, so no operator would manage the cluster in %s: install the release in %s, or set cluster.enabled=false" $one .Release.Namespace $one) }}
{{- end }}
{{ include "agenthub.patched" (list . "agenthub.object.cluster") }}
{{- end }}
