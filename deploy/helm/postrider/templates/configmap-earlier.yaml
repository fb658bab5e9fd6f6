{{- /* The pods of an earlier chart read a ConfigMap without a hash, which an upgrade must leave as it is. */ -}}
{{- $earlier := lookup "v1" "ConfigMap" .Release.Namespace (include "postrider.name" .) | default dict -}}
{{- if and (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $earlier) .Release.Name) (dig "data" "postrider.yaml" "" $earlier) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "postrider.metadata" . | nindent 2 }}
data: {{ toJson $earlier.data }}
{{- end }}
