{{- if include "postrider.enabled" .Values.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "postrider.metadata" . | nindent 2 }}
    {{- with .Values.podMonitor.labels }}
    {{- include "postrider.texts" . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "postrider.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      path: {{ include "postrider.basePath" . }}/metrics
      authorization:
        credentials: {name: {{ quote .Values.secret }}, key: {{ .Values.readTokenKey | default "admin-token" | quote }}}
{{- end }}
