{{/* In an application's chart, .Chart.Name is the dependency's alias. */}}
{{- define "postrider.app" -}}
{{ .Values.nameOverride | default .Chart.Name | toString | lower | replace "_" "-" }}
{{- end }}

{{- define "postrider.name" -}}
{{- $app := include "postrider.app" . -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if and (eq $app "postrider") (contains $app .Release.Name) -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-{{ $app }}
{{- end -}}
{{- end }}

{{- define "postrider.configName" -}}
{{ include "postrider.name" . }}-{{ include "postrider.config" . | sha256sum | trunc 10 }}
{{- end }}

{{- define "postrider.labels" -}}
app.kubernetes.io/name: {{ include "postrider.app" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "postrider.metadata" -}}
name: {{ include "postrider.name" . }}
labels:
  {{- include "postrider.labels" . | nindent 2 }}
{{- end }}

{{/* Is "true" or empty. A template takes the text "false" for true, and tools quote values. */}}
{{- define "postrider.enabled" -}}
{{- $word := (.).enabled | default false | toString | trim | lower -}}
{{- if has $word (list "true" "yes" "on" "t" "y" "1") -}}
true
{{- else if not (has $word (list "false" "no" "off" "f" "n" "0")) -}}
{{- fail (printf "enabled: %q is not true or false" $word) -}}
{{- end -}}
{{- end }}

{{/* Probes come to the pod's address, so the listener cannot stay on loopback. */}}
{{- define "postrider.config" -}}
{{- $admin := dict "listen" ":9464" "token_file" "/run/secrets/postrider/admin-token" "insecure_http" true -}}
{{- with .Values.readTokenKey -}}
{{- $_ := set $admin "read_token_file" (printf "/run/secrets/postrider/%s" .) -}}
{{- end -}}
{{- $config := mergeOverwrite (deepCopy .Values.config) (dict "admin" $admin) -}}
{{- $command := include "postrider.command" . -}}
{{- if or (eq $command "consume") (and (eq $command "reconcile") (not $config.routes)) -}}
{{- $_ := unset $config "brokers" -}}
{{- end -}}
{{ toYaml $config }}
{{- end }}

{{/* "helm upgrade --reuse-values" from an older chart has no command. */}}
{{- define "postrider.command" -}}
{{- $command := .Values.command | default "relay" | toString -}}
{{- if not (has $command (list "relay" "consume" "reconcile")) -}}
{{- fail (printf "command: %q is not relay, consume or reconcile" $command) -}}
{{- else if and (eq $command "relay") .Values.consumer -}}
{{- fail "consumer: a relay has none, so set command to consume or reconcile" -}}
{{- end -}}
{{ $command }}
{{- end }}

{{/* A number in the values is a float, which would be printed with an exponent. */}}
{{- define "postrider.text" -}}
{{ ternary . (toJson .) (kindIs "string" .) | quote }}
{{- end }}

{{- /* Kubernetes takes only texts as the values of labels and annotations. */}}
{{- define "postrider.texts" -}}
{{- $texts := dict }}
{{- range $name, $value := . }}
{{- $_ := set $texts $name (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- toYaml $texts }}
{{- end }}

{{- define "postrider.consumer" -}}
{{ include "postrider.text" (required "consumer: name the consumer" .Values.consumer) }}
{{- end }}

{{- define "postrider.args" -}}
{{- $command := include "postrider.command" . -}}
{{ $command }}
{{- if eq $command "consume" }}, --name, {{ include "postrider.consumer" . }}{{ end }}
{{- if eq $command "reconcile" }}, --watch, --consumer, {{ include "postrider.consumer" . }}{{ end }}
{{- range .Values.extraArgs }}, {{ include "postrider.text" . }}{{ end }}
{{- end }}

{{- define "postrider.basePath" -}}
{{ dig "admin" "base_path" "" .Values.config }}
{{- end }}

{{/* What the relay and the migration share. It ends in the mounts, to which one adds. */}}
{{- define "postrider.container" -}}
{{- /* A tag of digits is a float, which would be printed with an exponent. */ -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"" }}{{ with .Values.image.digest }}@{{ . }}{{ end }}"
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- with .Values.envFrom }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- $env := .Values.env | default list }}
{{- if and (eq (include "postrider.command" .) "consume") (not (contains `"POSTRIDER_CONSUMER"` (toJson $env))) }}
{{- /* "kubectl exec" then runs status and the other commands on the consumer's outbox. */}}
{{- $env = append $env (fromYaml (printf "{name: POSTRIDER_CONSUMER, value: %s}" (include "postrider.consumer" .))) }}
{{- end }}
{{- with $env }}
env:
  {{- toYaml . | nindent 2 }}
{{- end }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: config, mountPath: /etc/postrider, readOnly: true}
  - {name: secrets, mountPath: /run/secrets/postrider, readOnly: true}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
