{{- /*
Drains and forgets the ingesters that an upgrade is about to delete. Helm reads the current number with the credentials of its
user, so the job needs no access to Kubernetes. Without a lower number, or without a cluster to ask, this renders nothing.
*/}}
{{- $name := include "varve.name" . }}
{{- $set := printf "%s-ingester" $name }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $set | dig "spec" "replicas" 0 | int }}
{{- $wanted := int .Values.ingester.replicas }}
{{- $timeout := dig "drainTimeoutSeconds" 3600 .Values.ingester | int }}
{{- if and (gt $current $wanted) (gt $timeout 0) }}
{{- if hasKey (include "varve.ownEnv" . | fromJson) "VARVE_CLUSTER_ADVERTISE_ADDRESS" }}
{{- fail "with VARVE_CLUSTER_ADVERTISE_ADDRESS in env, the chart cannot name the ingesters that leave; run `varve cluster remove`, and set ingester.drainTimeoutSeconds=0" }}
{{- end }}
{{- $part := dict "root" $ "component" "remove" }}
{{- $pod := include "varve.pod" (dict "root" $ "component" "ingester") | fromYaml }}
{{- $container := first $pod.spec.containers }}
{{- $unused := list "data" "config" "rules" "certificates" "secrets-key" }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-remove
  labels: {{- include "varve.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    # A failed job stays, with its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: {{ $timeout }}
  # The command resumes where it was interrupted.
  backoffLimit: 3
  template:
    metadata:
      labels: {{- merge (include "varve.labels" $part | fromYaml) $pod.metadata.labels | toYaml | nindent 8 }}
      {{- with $pod.metadata.annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      {{- pick $pod.spec "serviceAccountName" "automountServiceAccountToken" "enableServiceLinks" "securityContext" "imagePullSecrets" "nodeSelector" "tolerations" | toYaml | nindent 6 }}
      containers:
        - name: varve
          {{- pick $container "image" "imagePullPolicy" "securityContext" | toYaml | nindent 10 }}
          args:
            - cluster
            - remove
            - --url={{ lower .Values.web.scheme }}://{{ $set }}-0.{{ $set }}:{{ include "varve.apiPort" . }}{{ include "varve.prefix" . }}
            {{- if include "varve.client" . }}
            - --http.config.file=/etc/varve/client/client.yml
            {{- end }}
            {{- range untilStep $wanted $current 1 }}
            - "{{ $set }}-{{ . }}.{{ $set }}:*"
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 128Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            {{- range $container.volumeMounts }}
            {{- if not (has .name $unused) }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
      volumes:
        {{- range $pod.spec.volumes }}
        {{- if not (has .name $unused) }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
{{- end }}
