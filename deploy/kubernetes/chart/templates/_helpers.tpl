{{/*
Most templates here take a workload: a dictionary with
  root       the chart's context
  role       coordinator, depot, agent or console
  name       the role, or agent-NAME
  values     the workload's section of the values
  files      the contents of its ConfigMap, without the scripts
*/}}

{{- define "strongroom.name" -}}
{{ .root.Release.Name }}-{{ .name }}
{{- end }}

{{- define "strongroom.selector" -}}
app.kubernetes.io/name: strongroom
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .name }}
{{- end }}

{{- define "strongroom.metadata" -}}
name: {{ include "strongroom.name" . }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- include "strongroom.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{/* The DNS domain of a StatefulSet's pods. */}}
{{- define "strongroom.domain" -}}
{{ include "strongroom.name" . }}.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* The addresses of all members, separated by commas. Takes the chart's context. */}}
{{- define "strongroom.endpoint" -}}
{{- $domain := include "strongroom.domain" (dict "root" . "name" "coordinator") }}
{{- range $index := until (int .Values.coordinator.replicas) }}
{{- if $index }},{{ end }}{{ $.Release.Name }}-coordinator-{{ $index }}.{{ $domain }}:7411
{{- end }}
{{- end }}

{{/* The same addresses as a TOML array. */}}
{{- define "strongroom.members" -}}
{{ include "strongroom.endpoint" . | splitList "," | toJson }}
{{- end }}

{{- define "strongroom.files" -}}
{{ merge (dict "prepare.sh" (.root.Files.Get "files/prepare.sh") "run.sh" (.root.Files.Get "files/run.sh")) .files | toYaml }}
{{- end }}

{{- define "strongroom.configMap" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
data:
  {{- include "strongroom.files" . | nindent 2 }}
{{- end }}

{{- define "strongroom.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .values.storageClass }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ .values.storage }}
{{- end }}

{{/* The volume of a Deployment or a sidecar. Like those of StatefulSets, it outlives the release. */}}
{{- define "strongroom.claim" -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "strongroom.claimSpec" . | nindent 2 }}
{{- end }}

{{/* The metadata of a Service that the ServiceMonitor scrapes. The alert rules depend on the job's name. */}}
{{- define "strongroom.monitoredMetadata" -}}
{{ include "strongroom.metadata" . }}
  strongroom/job: strongroom-{{ .role }}
{{- end }}

{{- define "strongroom.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "strongroom.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  # A pod that waits for its token must not block the drain of a node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "strongroom.selector" . | nindent 6 }}
{{- end }}
