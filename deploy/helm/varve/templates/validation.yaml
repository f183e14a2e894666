{{- /* Rejects values that fit the schema, but cannot work. Renders nothing. */}}
{{- $name := include "varve.name" . }}
{{- /* A pod label has 63 characters for the name, "-ingester" and a revision hash. */}}
{{- if gt (len $name) 43 }}
{{- fail (printf "the name %s has more than 43 characters; use a shorter release name" $name) }}
{{- end }}
{{- /* 1.10 and 2.0 have lost digits by now. Larger whole numbers are builds or dates. */}}
{{- range $key, $tag := dict "image.tag" .Values.image.tag "ingester.imageTag" .Values.ingester.imageTag }}
{{- if and (kindIs "float64" $tag) (not (regexMatch "^[0-9]{3,15}$" (toJson $tag))) }}
{{- fail (printf "%s was read as the number %v; put it in quotes" $key $tag) }}
{{- end }}
{{- end }}
{{- if and (eq .Values.web.scheme "HTTPS") (not .Values.web.secret) (not (.Values.env).VARVE_WEB_CONFIG_FILE) }}
{{- fail "web.scheme HTTPS needs web.secret, with a tls_server_config in its web.yml" }}
{{- end }}
{{- if not (regexMatch "^(https?://|/|$)" (.Values.externalUrl | default "")) }}
{{- fail "externalUrl must start with http:// or https://" }}
{{- end }}
{{- range .Values.extraVolumes }}
{{- if has .name (list "data" "config" "rules" "certificates" "web" "client" "varve-zone" "varve-token" "varve-tmp") }}
{{- fail (printf "extraVolumes: the chart uses the name %s; choose another" .name) }}
{{- end }}
{{- end }}
{{- if and (include "varve.scrapesKubelet" .) (not .Values.discovery.clusterWide) }}
{{- fail "kubelet.enabled needs discovery.clusterWide, to list the nodes" }}
{{- end }}
{{- $resources := .Values.kubernetesResources | default dict }}
{{- if has "*" (dig "secrets" .Release.Namespace list $resources | default list) }}
{{- fail (printf "kubernetesResources.secrets.%s would expose the cluster's certificates; list the names instead of *" .Release.Namespace) }}
{{- end }}
{{- if and (or $resources.namespaceSelector $resources.tenantLabel) (not .Values.discovery.clusterWide) }}
{{- fail "kubernetesResources.namespaceSelector and tenantLabel need discovery.clusterWide, to list the namespaces" }}
{{- end }}
{{- if and (.Values.restore).enabled (not .Values.archive.url) }}
{{- fail "restore needs archive.url: the archive of the lost cluster, or with restore.from an empty location" }}
{{- end }}
{{- if and (.Values.restore).from (not .Values.restore.enabled) (not .Release.IsUpgrade) }}
{{- fail "restore.from needs restore.enabled; without it, the ingesters would create an empty cluster" }}
{{- end }}
{{- range include "varve.components" . | splitList " " }}
{{- if and (index $.Values .).serviceAccountAnnotations (not $.Values.serviceAccount.perRole) }}
{{- fail (printf "%s.serviceAccountAnnotations needs serviceAccount.perRole" .) }}
{{- end }}
{{- end }}
{{- if and .Values.ingress.enabled .Values.ingress.tls (not .Values.ingress.tlsSecret) }}
{{- fail "ingress.tls has no effect, so the Ingress would have no TLS; set ingress.host and ingress.tlsSecret" }}
{{- end }}
