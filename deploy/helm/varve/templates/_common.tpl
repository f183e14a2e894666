{{/*
What the pods of components and jobs have in common. Each template takes (dict "root" $ "component" "gateway"). A component's
values override the top-level ones, and a job has only the top-level ones.
*/}}

{{- define "varve.podMetadata" -}}
{{- /* The chart's labels win, because selectors depend on them. */}}
{{- $labels := merge (include "varve.labels" . | fromYaml) (.root.Values.podLabels | default dict) -}}
labels: {{- include "varve.strings" $labels | nindent 2 }}
{{- with .root.Values.podAnnotations }}
annotations: {{- include "varve.strings" . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "varve.podSettings" -}}
{{- $values := .root.Values }}
{{- $own := index $values .component | default dict }}
{{- $context := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532
  "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
# Service link variables would collide with the VARVE_ settings.
enableServiceLinks: false
securityContext: {{ include "varve.overlay" (list $context $values.podSecurityContext $own.podSecurityContext) }}
{{- with $values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $own.priorityClassName | default $values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with include "varve.overlay" (list $values.nodeSelector $own.nodeSelector) | fromJson }}
nodeSelector: {{- include "varve.strings" . | nindent 2 }}
{{- end }}
{{- with concat ($values.tolerations | default list) ($own.tolerations | default list) }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- $affinity := include "varve.overlay" (list $values.affinity $own.affinity) | fromJson }}
{{- if and (eq .component "ingester") (not $own.allowSharedNodes) (not $values.trial) }}
{{- /* The loss of a machine with two ingesters would cost partitions their quorum. */}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "varve.selector" . | fromYaml)) }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $rules := $affinity.podAntiAffinity | default dict }}
{{- $_ := set $affinity "podAntiAffinity" (set $rules $key (append (get $rules $key | default list) $term)) }}
{{- end }}
{{- with $affinity }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The image and security context of a container. Jobs have the image of the ingesters, which are upgraded first. */}}
{{- define "varve.container" -}}
{{- $values := .root.Values }}
{{- $own := index $values .component | default dict }}
{{- $isStateless := has .component (list "gateway" "querier" "ruler" "compactor") }}
{{- $tag := $isStateless | ternary "" $values.ingester.imageTag | default $values.image.tag | default .root.Chart.AppVersion }}
{{- $context := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ printf "%s:%s" $values.image.repository (include "varve.text" $tag) | quote }}
imagePullPolicy: {{ $values.image.pullPolicy }}
securityContext: {{ include "varve.overlay" (list $context $values.securityContext $own.securityContext) }}
{{- end }}

{{- define "varve.commandResources" -}}
{requests: {cpu: 10m, memory: 128Mi}, limits: {memory: 128Mi}}
{{- end }}

{{/* The files with which commands call Varve's API. These three templates take the root. */}}
{{- define "varve.clientVolumes" -}}
{{- with .Values.web.secret }}
- name: web
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- if include "varve.client" . }}
- name: client
  # A hook can run before the ConfigMap exists.
  configMap: {name: {{ include "varve.name" . }}-client, optional: true}
{{- end }}
{{- end }}

{{- define "varve.clientMounts" -}}
{{- if .Values.web.secret }}
- {name: web, mountPath: /etc/varve/web, readOnly: true}
{{- end }}
{{- if include "varve.client" . }}
- {name: client, mountPath: /etc/varve/client, readOnly: true}
{{- end }}
{{- end }}

{{- define "varve.clientArgs" -}}
{{- $set := printf "%s-ingester" (include "varve.name" .) -}}
- --url={{ lower .Values.web.scheme }}://{{ $set }}-0.{{ $set }}:{{ include "varve.apiPort" . }}{{ include "varve.prefix" . }}
{{- if include "varve.client" . }}
- --http.config.file=/etc/varve/client/client.yml
{{- end }}
{{- end }}
