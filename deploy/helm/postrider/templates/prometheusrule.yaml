{{- if include "postrider.enabled" .Values.prometheusRule }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "postrider.metadata" . | nindent 2 }}
    {{- with .Values.prometheusRule.labels }}
    {{- include "postrider.texts" . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
