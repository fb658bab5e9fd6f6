{{- /*
Each configuration has its own ConfigMap, which outlives its revision, so that the old pods of a
stopped rollout restart as they were. It is a hook because Helm 3 cannot roll back to an object
that it has merely kept. A pod's annotation would need no clean-up, but log collectors copy those.
*/ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "postrider.configName" . }}
  labels:
    {{- include "postrider.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/resource-policy: keep
data:
  postrider.yaml: |
    {{- include "postrider.config" . | nindent 4 }}
