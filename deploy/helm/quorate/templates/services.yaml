{{- range $id := .Values.coordinators }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $id }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
  annotations: {{ toJson $.Values.service.annotations }}
spec:
  type: {{ $.Values.service.type }}
  # A coordinator without a quorum is not ready, and must still be reached to regain one.
  publishNotReadyAddresses: true
  selector:
    {{- include "quorate.labels" $ | nindent 4 }}
    quorate/coordinator: {{ $id | quote }}
  ports:
    - { name: clients, port: {{ $.Values.service.port }}, targetPort: clients }
    - { name: peers, port: {{ add1 $.Values.service.port }}, targetPort: peers }
{{- end }}
