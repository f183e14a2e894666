{{- $part := dict "root" $ "component" "ingester" }}
{{- $name := printf "%s-ingester" (include "varve.name" .) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.ingester.replicas }}
  # Readiness requires a quorum, so the pods must start together.
  podManagementPolicy: Parallel
  {{- if include "varve.rolls" . }}
  # The job `roll` replaces the pods. The null removes the field from an existing StatefulSet, where it would be invalid.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  # Time to catch up before the next one is updated.
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "varve.selector" $part | nindent 6 }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.ingester.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ (include "varve.ingesterSize" . | fromJson).storage }}}}
  template: {{- include "varve.pod" $part | nindent 4 }}
---
# Gives each ingester a stable DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  clusterIP: None
  # They have to find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "varve.selector" $part | nindent 4 }}
  ports:
    - {name: api, port: 9009, targetPort: api}
    - {name: nodes, port: 9095, targetPort: nodes}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  # With two of three replicas, a partition takes no writes once another one is lost.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "varve.selector" $part | nindent 6 }}
