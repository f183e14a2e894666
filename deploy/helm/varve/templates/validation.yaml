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
{{- if has .name (list "data" "config" "rules" "certificates" "web" "client") }}
{{- fail (printf "extraVolumes: the chart uses the name %s; choose another" .name) }}
{{- end }}
{{- end }}
{{- if and .Values.ingress.enabled .Values.ingress.tls (not .Values.ingress.tlsSecret) }}
{{- fail "ingress.tls has no effect, so the Ingress would have no TLS; set ingress.host and ingress.tlsSecret" }}
{{- end }}
