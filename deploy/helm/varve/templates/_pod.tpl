{{/* The pod of a component. Takes (dict "root" $ "component" "gateway"). The StatefulSet adds the ingester's volume `data`. */}}
{{- define "varve.pod" -}}
{{- $root := .root }}
{{- $component := .component }}
{{- $values := $root.Values }}
{{- $own := index $values $component }}
{{- $name := include "varve.name" $root }}
{{- $isIngester := eq $component "ingester" }}
{{- $readsZone := and $isIngester (include "varve.readsZone" $root) }}
{{- $hasLogins := or $values.web.secret ($values.env).VARVE_WEB_LOGINS_FILE | empty | not }}
{{- $restores := and $isIngester ($values.restore).enabled -}}
metadata: {{- include "varve.podMetadata" . | nindent 2 }}
spec:
  serviceAccountName: {{ include "varve.account" . }}
  # Gateways discover targets, queriers sources, and rulers Alertmanagers and rules. Logins may need the API server's keys.
  automountServiceAccountToken: {{ or $values.trial $hasLogins (has $component (list "gateway" "querier" "ruler")) }}
  terminationGracePeriodSeconds: {{ ternary 300 60 $isIngester }}
  {{- include "varve.podSettings" . | nindent 2 }}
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
  {{- if or $readsZone $restores }}
  initContainers:
    {{- if $readsZone }}
    # Kubernetes copies the zone to a label of the pod only since 1.35.
    - name: zone
      {{- include "varve.container" . | nindent 6 }}
      args: [kubernetes, zone, --node=$(NODE), --output=/run/varve/zone]
      env:
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
      resources: {{ include "varve.commandResources" . }}
      volumeMounts:
        - {name: varve-zone, mountPath: /run/varve}
        - {name: varve-token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
    {{- end }}
    {{- if $restores }}
    # The other ingesters wait for the first one, which creates the cluster.
    - name: restore
      {{- include "varve.container" . | nindent 6 }}
      args:
        - kubernetes
        - restore
        - --pod=$(POD)
        - --apply
        {{- if not $values.certificates.enabled }}
        - --insecure-internal
        {{- end }}
        {{- with $values.restore.from }}
        - {{ printf "--from=%s" . | quote }}
        {{- end }}
        {{- with $values.restore.extraArgs }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- include "varve.nodeSettings" . | nindent 6 }}
    {{- end }}
  {{- end }}
  containers:
    - name: varve
      {{- include "varve.container" . | nindent 6 }}
      args: [run]
      ports:
        - {name: api, containerPort: {{ include "varve.apiPort" $root }}}
        {{- if has $component (list "ingester" "querier") }}
        - {name: nodes, containerPort: {{ include "varve.clusterPort" $root }}}
        {{- end }}
        {{- if and (or $values.trial (eq $component "gateway")) $values.otlpGrpc }}
        - {name: otlp-grpc, containerPort: 4317}
        {{- end }}
        {{- if and (or $values.trial (eq $component "querier")) $values.thanosGrpc }}
        - {name: thanos-grpc, containerPort: 10901}
        {{- end }}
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
      {{- include "varve.nodeSettings" . | nindent 6 }}
    {{- with concat ($values.extraContainers | default list) ($own.extraContainers | default list) }}{{ toYaml . | nindent 4 }}{{ end }}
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
    {{- with include "varve.clientVolumes" $root }}{{ trim . | nindent 4 }}{{ end }}
    {{- if and $isIngester $values.archive.secretsKeySecret }}
    - name: secrets-key
      secret: {secretName: {{ quote $values.archive.secretsKeySecret }}, defaultMode: 0440}
    {{- end }}
    {{- if $readsZone }}
    - name: varve-zone
      emptyDir: {}
    # For the init container, because the pod may have no token.
    - name: varve-token
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
          - downwardAPI: {items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]}
    {{- end }}
    - name: varve-tmp
      emptyDir: {}
    {{- with $values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
    {{- if not $isIngester }}
    # The cache of archive reads.
    {{- /* An archive that `archive.url` does not name has the default cache of up to 10 GiB, and `env` can set a size too. */}}
    - name: data
      emptyDir: {sizeLimit: {{ include "varve.cacheGi" $root | add1 | max 12 }}Gi}
    {{- end }}
{{- end }}

{{/* The environment, resources and mounts of a component's container. */}}
{{- define "varve.nodeSettings" -}}
{{- $values := .root.Values }}
{{- $isIngester := eq .component "ingester" -}}
env: {{- include "varve.env" (dict "root" .root "defaults" (include "varve.defaultEnv" . | fromYaml)) | trim | nindent 2 }}
{{- if and $values.archive.secret (ne .component "gateway") }}
envFrom:
  - secretRef: {name: {{ quote $values.archive.secret }}}
{{- end }}
{{- $size := $isIngester | ternary (include "varve.ingesterSize" .root | fromJson) (index $values .component) }}
{{- $resources := $size.resources }}
{{- /* Kubernetes takes a limit as the request, and rejects a larger request. */}}
{{- $hasLimit := hasKey (($resources).limits | default dict) "ephemeral-storage" }}
{{- if and (include "varve.hasCache" .) (not $hasLimit) }}
{{- /* A pod that uses more than it requests is evicted. One more gibibyte is for its logs. */}}
{{- $request := dict "requests" (dict "ephemeral-storage" (printf "%dGi" (include "varve.cacheGi" .root | add1))) }}
{{- $resources = mergeOverwrite $request ($resources | default dict | deepCopy) }}
{{- end }}
resources: {{- toYaml $resources | nindent 2 }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: config, mountPath: /etc/varve/config, readOnly: true}
  - {name: rules, mountPath: /usr/share/varve/rules, readOnly: true}
  {{- if $values.certificates.enabled }}
  - {name: certificates, mountPath: /etc/varve/certificates, readOnly: true}
  {{- end }}
  {{- with include "varve.clientMounts" .root }}{{ trim . | nindent 2 }}{{ end }}
  {{- if and $isIngester $values.archive.secretsKeySecret }}
  - {name: secrets-key, mountPath: /etc/varve/secrets-key, readOnly: true}
  {{- end }}
  {{- if and $isIngester (include "varve.readsZone" .root) }}
  - {name: varve-zone, mountPath: /run/varve, readOnly: true}
  {{- end }}
  {{- /* For `varve import`. Kubernetes rejects two mounts at one path. */}}
  {{- $mountsTmp := false }}
  {{- range $values.extraVolumeMounts }}{{ $mountsTmp = or $mountsTmp (eq (clean (toString .mountPath)) "/tmp") }}{{ end }}
  {{- if not $mountsTmp }}
  - {name: varve-tmp, mountPath: /tmp}
  {{- end }}
  {{- with $values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* Whether a component caches reads of the archive in its volume `data`, and in how many gibibytes. */}}
{{- define "varve.hasCache" -}}
{{- if and .root.Values.archive.url (has .component (list "querier" "ruler")) }}true{{ end }}
{{- end }}
{{- define "varve.cacheGi" -}}
{{- dig "cacheGi" 3 .Values.archive | int }}
{{- end }}

{{/* The kubelet cannot present a client certificate. */}}
{{- define "varve.probe" -}}
{{- if ((.web.client).tls_config).cert_file -}}
exec: {command: [/usr/bin/varve, check, {{ .check }}]}
{{- else -}}
httpGet: {path: /-/{{ .check }}, port: api, scheme: {{ .web.scheme }}}
{{- end }}
{{- end }}

{{/* Each variable once, with those of `env` last: $(NAME) refers only to earlier variables. Takes "root" and "defaults". */}}
{{- define "varve.env" -}}
{{- $own := include "varve.ownEnv" .root | fromJson }}
{{- $all := deepCopy .defaults }}
{{- $_ := set $all "POD" (fromYaml "valueFrom: {fieldRef: {fieldPath: metadata.name}}") }}
{{- $_ := set $all "POD_IP" (fromYaml "valueFrom: {fieldRef: {fieldPath: status.podIP}}") }}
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
VARVE_TARGET: {{ $values.trial | default false | ternary "all" .component }}
VARVE_STORAGE_PATH: /data
VARVE_WEB_LISTEN_ADDRESS: ":9009"
{{- if and (or $values.trial (eq .component "gateway")) $values.otlpGrpc }}
VARVE_OTLP_GRPC_LISTEN_ADDRESS: ":4317"
{{- end }}
{{- if and (or $values.trial (eq .component "querier")) $values.thanosGrpc }}
VARVE_THANOS_GRPC_LISTEN_ADDRESS: ":10901"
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
# Empty before Kubernetes 1.35. The file applies then.
VARVE_CLUSTER_ZONE: {valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- if include "varve.readsZone" .root }}
VARVE_CLUSTER_ZONE_FILE: /run/varve/zone
{{- end }}
{{- if and $values.trial (eq (int $values.ingester.replicas) 1) }}
VARVE_CLUSTER_REPLICATION_FACTOR: 1
{{- end }}
{{- if ($values.backup).url }}
VARVE_WEB_ENABLE_ADMIN_API: true
{{- end }}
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
{{- if include "varve.hasCache" . }}
VARVE_ARCHIVE_CACHE_BYTES_MAX: {{ include "varve.cacheGi" .root }}GiB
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
