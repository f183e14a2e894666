{{/* One line for each value that has no effect. The schema allows these values, so that existing values files still install. */}}
{{- define "varve.warnings" -}}
{{- range $section, $known := dict
  "image" "repository, tag, pullPolicy"
  "annotatedPods" "enabled"
  "generalRules" "enabled"
  "serviceAccount" "existingName, annotations, perRole"
  "discovery" "clusterWide"
  "networkPolicy" "enabled, clients, scrapers"
  "ingress" "enabled, className, annotations, host, tlsSecret"
  "dashboards" "enabled"
}}
{{- range $key, $_ := index $.Values $section }}
{{- if not (has $key (splitList ", " $known)) }}
WARNING: {{ $section }}.{{ $key }} is ignored. The keys of {{ $section }} are: {{ $known }}.
{{- end }}
{{- end }}
{{- end }}
{{- range $section := list "gateway" "querier" "ruler" "compactor" }}
{{- range $key, $_ := pick (index $.Values $section) "storage" "storageClass" }}
WARNING: {{ $section }}.{{ $key }} is ignored. Only ingesters have volumes.
{{- end }}
{{- end }}
{{- if .Values.serviceAccount.existingName }}
{{- if .Values.serviceAccount.annotations }}
WARNING: serviceAccount.annotations is ignored. Annotate the existing account.
{{- end }}
{{- range include "varve.components" . | splitList " " }}
{{- if (index $.Values .).serviceAccountAnnotations }}
WARNING: {{ . }}.serviceAccountAnnotations is ignored. Annotate the existing account.
{{- end }}
{{- end }}
{{- end }}
{{- if and (.Values.kubernetesResources).scrapeConfigObjects (not (.Values.kubernetesResources).enabled) }}
WARNING: kubernetesResources.scrapeConfigObjects is ignored. It needs kubernetesResources.enabled.
{{- end }}
{{- if include "varve.isFalse" .Values.enabled }}
WARNING: enabled is ignored. It takes effect only as the condition of a dependency in a parent chart.
{{- end }}
{{- end }}
