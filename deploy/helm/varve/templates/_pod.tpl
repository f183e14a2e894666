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
{{- $isIngester := eq $component "ingester" -}}
metadata:
  labels: {{- include "varve.labels" . | nindent 4 }}
spec:
  serviceAccountName: {{ $name }}
  # Gateways look for targets, and rulers for Alertmanagers, where the configuration says so.
  automountServiceAccountToken: {{ has $component (list "gateway" "ruler") }}
  # Kubernetes would describe services in variables that begin with VARVE_, as settings do.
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
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: topology.kubernetes.io/zone
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "varve.selector" . | nindent 10 }}
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $isIngester }}
      labelSelector:
        matchLabels: {{- include "varve.selector" . | nindent 10 }}
  containers:
    - name: varve
      image: {{ printf "%s:%s" $values.image.repository ($values.image.tag | default $root.Chart.AppVersion) | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      args: [run]
      ports:
        - {name: api, containerPort: 9009}
        {{- if has $component (list "ingester" "querier") }}
        - {name: nodes, containerPort: 9095}
        {{- end }}
      env: {{- include "varve.env" . | nindent 8 }}
      {{- if and $values.archive.secret (ne $component "gateway") }}
      envFrom:
        - secretRef: {name: {{ $values.archive.secret }}}
      {{- end }}
      resources: {{- toYaml $own.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      # A node that waits for others is alive: restarting it would help nobody.
      livenessProbe:
        httpGet: {path: /-/healthy, port: api, scheme: {{ $values.web.scheme }}}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /-/ready, port: api, scheme: {{ $values.web.scheme }}}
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
  volumes:
    - name: config
      {{- if $values.configSecret }}
      secret: {secretName: {{ $values.configSecret }}}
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
      secret: {secretName: {{ $values.web.secret }}, defaultMode: 0440}
    {{- end }}
    {{- if not $isIngester }}
    # Queries keep here what they have read of the archive.
    - name: data
      emptyDir: {sizeLimit: 12Gi}
    {{- end }}
{{- end }}

{{- define "varve.env" -}}
{{- $values := .root.Values -}}
- {name: VARVE_TARGET, value: {{ .component }}}
- {name: VARVE_STORAGE_PATH, value: /data}
- {name: VARVE_WEB_LISTEN_ADDRESS, value: ":9009"}
- {name: VARVE_CLUSTER_PEERS, value: {{ include "varve.peers" .root | quote }}}
{{- if $values.certificates.enabled }}
- {name: VARVE_CLUSTER_CERTIFICATES, value: /etc/varve/certificates}
{{- else }}
- {name: VARVE_INSECURE_INTERNAL, value: "true"}
{{- end }}
{{- if eq .component "querier" }}
- {name: VARVE_CLUSTER_LISTEN_ADDRESS, value: ":9095"}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
- {name: VARVE_CLUSTER_ADVERTISE_ADDRESS, value: "$(POD_IP):9095"}
{{- end }}
{{- if eq .component "ingester" }}
- {name: VARVE_CLUSTER_LISTEN_ADDRESS, value: ":9095"}
- name: POD
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- {name: VARVE_CLUSTER_ADVERTISE_ADDRESS, value: "$(POD).{{ include "varve.name" .root }}-ingester:9095"}
# Empty before Kubernetes 1.35. Then replicas go to any ingesters, whatever their zones.
- name: VARVE_CLUSTER_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
- {name: VARVE_CONFIG_FILE, value: /etc/varve/config/prometheus.yml}
- {name: VARVE_ALERTMANAGER_CONFIG_FILE, value: /etc/varve/config/alertmanager.yml}
- {name: VARVE_CONFIG_AUTO_RELOAD, value: "true"}
{{- if $values.web.secret }}
- {name: VARVE_WEB_CONFIG_FILE, value: /etc/varve/web/web.yml}
- {name: VARVE_WEB_LOGINS_FILE, value: /etc/varve/web/logins.yml}
{{- end }}
{{- with $values.externalUrl }}
- {name: VARVE_WEB_EXTERNAL_URL, value: {{ . | quote }}}
{{- end }}
{{- if and $values.archive.url (ne .component "gateway") }}
- {name: VARVE_ARCHIVE_URL, value: {{ $values.archive.url | quote }}}
{{- end }}
{{- range $name, $value := $values.env }}
- {name: {{ $name }}, value: {{ $value | quote }}}
{{- end }}
{{- end }}
