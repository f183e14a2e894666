{{/*
What the pods of all components have in common. Takes (dict "root" $ "component" "gateway"). Whoever includes it gives the pod a
volume `data`.
*/}}
{{- define "varve.pod" -}}
{{- $root := .root }}
{{- $component := .component }}
{{- $values := $root.Values }}
{{- $own := index $values $component }}
{{- $name := include "varve.name" $root }}
{{- $client := include "varve.client" $root }}
{{- $tag := $own.imageTag | default $values.image.tag | default $root.Chart.AppVersion | include "varve.text" }}
{{- $isIngester := eq $component "ingester" -}}
metadata:
  {{- /* The chart's labels win, because selectors depend on them. */}}
  {{- $labels := merge (include "varve.labels" . | fromYaml) ($values.podLabels | default dict) }}
  labels: {{- include "varve.strings" $labels | nindent 4 }}
  {{- with $values.podAnnotations }}
  annotations: {{- include "varve.strings" . | nindent 4 }}
  {{- end }}
spec:
  serviceAccountName: {{ $name }}
  # For the discovery of targets by gateways, and of Alertmanagers by rulers.
  automountServiceAccountToken: {{ has $component (list "gateway" "ruler") }}
  # Service link variables would collide with the VARVE_ settings.
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ ternary 300 60 $isIngester }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  {{- with $values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.nodeSelector }}
  nodeSelector: {{- include "varve.strings" . | nindent 4 }}
  {{- end }}
  {{- with $values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if and $isIngester (not $own.allowSharedNodes) }}
  # The loss of a machine with two ingesters would cost partitions their quorum.
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "varve.selector" . | nindent 14 }}
  {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "varve.selector" . | nindent 10 }}
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "varve.selector" . | nindent 10 }}
  containers:
    - name: varve
      image: {{ printf "%s:%s" $values.image.repository $tag | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      args: [run]
      ports:
        - {name: api, containerPort: {{ include "varve.apiPort" $root }}}
        {{- if has $component (list "ingester" "querier") }}
        - {name: nodes, containerPort: {{ include "varve.clusterPort" $root }}}
        {{- end }}
        {{- if and (eq $component "gateway") $values.otlpGrpc }}
        - {name: otlp-grpc, containerPort: 4317}
        {{- end }}
      env: {{- include "varve.env" . | trim | nindent 8 }}
      {{- if and $values.archive.secret (ne $component "gateway") }}
      envFrom:
        - secretRef: {name: {{ quote $values.archive.secret }}}
      {{- end }}
      resources: {{- toYaml $own.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      # A node that waits for its peers is alive, and must not be restarted.
      livenessProbe:
        {{- include "varve.probe" (dict "web" $values.web "check" "healthy") | nindent 8 }}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        {{- include "varve.probe" (dict "web" $values.web "check" "ready") | nindent 8 }}
        periodSeconds: 5
        timeoutSeconds: 5
      lifecycle:
        # Until then, services may still send requests here.
        preStop:
          sleep: {seconds: 5}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: config, mountPath: /etc/varve/config, readOnly: true}
        - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
        {{- if $values.certificates.enabled }}
        - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
        {{- end }}
        {{- if $values.web.secret }}
        - {name: web, mountPath: /etc/varve/web, readOnly: true}
        {{- end }}
        {{- if $client }}
        - {name: client, mountPath: /etc/varve/client, readOnly: true}
        {{- end }}
        {{- if and $isIngester $values.archive.secretsKeySecret }}
        - {name: secrets-key, mountPath: /etc/varve/secrets-key, readOnly: true}
        {{- end }}
        {{- with $values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - name: config
      {{- if $values.configSecret }}
      secret: {secretName: {{ quote $values.configSecret }}}
      {{- else }}
      configMap: {name: {{ $name }}}
      {{- end }}
    - name: rules
      configMap: {name: {{ $name }}-rules}
    {{- if $values.certificates.enabled }}
    - name: certificates
      secret:
        secretName: {{ $name }}-{{ $component }}
        defaultMode: 0440
        {{- if $values.certificates.issuer }}
        items:
          - {key: ca.crt, path: ca.pem}
          - {key: tls.crt, path: node.pem}
          - {key: tls.key, path: node.key}
        {{- end }}
    {{- end }}
    {{- if $values.web.secret }}
    - name: web
      secret: {secretName: {{ quote $values.web.secret }}, defaultMode: 0440}
    {{- end }}
    {{- if $client }}
    - name: client
      configMap: {name: {{ $name }}-client}
    {{- end }}
    {{- if and $isIngester $values.archive.secretsKeySecret }}
    - name: secrets-key
      secret: {secretName: {{ quote $values.archive.secretsKeySecret }}, defaultMode: 0440}
    {{- end }}
    {{- with $values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- if not $isIngester }}
    # The cache of archive reads.
    - name: data
      emptyDir: {sizeLimit: 12Gi}
    {{- end }}
{{- end }}

{{/* The kubelet cannot present a client certificate. */}}
{{- define "varve.probe" -}}
{{- if ((.web.client).tls_config).cert_file -}}
exec: {command: [/usr/bin/varve, check, {{ .check }}]}
{{- else -}}
httpGet: {path: /-/{{ .check }}, port: api, scheme: {{ .web.scheme }}}
{{- end }}
{{- end }}

{{/* Each variable once, with those of `env` last: $(NAME) refers only to earlier variables. */}}
{{- define "varve.env" -}}
{{- $own := include "varve.ownEnv" .root | fromJson }}
{{- $all := include "varve.defaultEnv" . | fromYaml }}
{{- $names := keys $all | sortAlpha }}
{{- range $name, $value := $own }}
{{- $_ := set $all $name $value }}
{{- $names = append (without $names $name) $name }}
{{- end }}
{{- range $name := concat (list "POD" "POD_IP") $names | uniq }}
{{- $value := index $all $name }}
{{- if kindIs "map" $value }}
- {name: {{ toYaml $name }}, valueFrom: {{ toJson $value.valueFrom }}}
{{- else }}
- {name: {{ toYaml $name }}, value: {{ include "varve.text" $value | quote }}}
{{- end }}
{{- end }}
{{- end }}

{{- define "varve.defaultEnv" -}}
{{- $values := .root.Values }}
{{- $clusterPort := include "varve.clusterPort" .root -}}
POD: {valueFrom: {fieldRef: {fieldPath: metadata.name}}}
POD_IP: {valueFrom: {fieldRef: {fieldPath: status.podIP}}}
VARVE_TARGET: {{ .component }}
VARVE_STORAGE_PATH: /data
VARVE_WEB_LISTEN_ADDRESS: ":9009"
{{- if and (eq .component "gateway") $values.otlpGrpc }}
VARVE_OTLP_GRPC_LISTEN_ADDRESS: ":4317"
{{- end }}
VARVE_CLUSTER_PEERS: {{ include "varve.peers" .root | quote }}
{{- if $values.certificates.enabled }}
VARVE_CLUSTER_CERTIFICATES: /etc/varve/certificates
{{- else }}
VARVE_INSECURE_INTERNAL: true
{{- end }}
{{- if eq .component "querier" }}
VARVE_CLUSTER_LISTEN_ADDRESS: ":9095"
# Varve adds the brackets to an IPv6 address.
VARVE_CLUSTER_ADVERTISE_ADDRESS: "$(POD_IP):{{ $clusterPort }}"
{{- end }}
{{- if eq .component "ingester" }}
VARVE_CLUSTER_LISTEN_ADDRESS: ":9095"
VARVE_CLUSTER_ADVERTISE_ADDRESS: "$(POD).{{ include "varve.name" .root }}-ingester:{{ $clusterPort }}"
# Empty before Kubernetes 1.35. Then replicas go to any ingesters, whatever their zones.
VARVE_CLUSTER_ZONE: {valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- else }}
VARVE_CLUSTER_WAIT_FOR_UPGRADE: true
{{- end }}
VARVE_CONFIG_FILE: /etc/varve/config/prometheus.yml
VARVE_ALERTMANAGER_CONFIG_FILE: /etc/varve/config/alertmanager.yml
VARVE_CONFIG_AUTO_RELOAD: true
{{- if $values.web.secret }}
VARVE_WEB_CONFIG_FILE: /etc/varve/web/web.yml
VARVE_WEB_LOGINS_FILE: /etc/varve/web/logins.yml
{{- end }}
{{- with $values.externalUrl }}
VARVE_WEB_EXTERNAL_URL: {{ quote . }}
{{- end }}
{{- if and $values.archive.url (ne .component "gateway") }}
VARVE_ARCHIVE_URL: {{ quote $values.archive.url }}
{{- end }}
{{- if and $values.archive.url $values.archive.copyInterval (eq .component "ingester") }}
VARVE_ARCHIVE_COPY_INTERVAL: {{ quote $values.archive.copyInterval }}
{{- end }}
{{- if and $values.archive.secretsKeySecret (eq .component "ingester") }}
VARVE_ARCHIVE_SECRETS_KEY_FILE: /etc/varve/secrets-key/secrets.key
{{- end }}
# For commands such as `kubectl exec … varve cluster status`.
VARVE_URL: {{ lower $values.web.scheme }}://127.0.0.1:{{ include "varve.apiPort" .root }}{{ include "varve.prefix" .root }}
{{- if include "varve.client" .root }}
VARVE_HTTP_CONFIG_FILE: /etc/varve/client/client.yml
{{- end }}
{{- end }}
