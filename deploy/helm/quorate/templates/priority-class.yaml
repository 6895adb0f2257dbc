{{- if and .Values.priority (not .Values.priorityClassName) }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "quorate.priorityClass" . }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
value: {{ int .Values.priority }}
# A coordinator that waits for room must not evict a member that it guards.
preemptionPolicy: Never
description: Quorate's coordinators are scheduled before, and evicted after, the systems that they recover.
{{- end }}
