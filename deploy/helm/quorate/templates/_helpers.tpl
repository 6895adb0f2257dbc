{{/* The labels that select all coordinators of this release. */}}
{{- define "quorate.labels" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end }}

{{/* The pods' priority class, if any. A class has no namespace, and its value cannot change, so both are in its name. */}}
{{- define "quorate.priorityClass" -}}
{{- if .Values.priorityClassName }}{{ .Values.priorityClassName }}
{{- else if .Values.priority }}{{ printf "%s.%s.%d" .Release.Name .Release.Namespace (int .Values.priority) }}
{{- end }}
{{- end }}
