{{- $nativeSidecars := and .Values.sidecars (semverCompare ">=1.29.0-0" .Capabilities.KubeVersion.Version) -}}
{{- if and .Values.sidecars .Values.migrateSecret (not $nativeSidecars) -}}
{{- fail "sidecars start before the migration only on Kubernetes 1.29 or later: unset migrateSecret, and run \"postrider migrate up\" yourself" -}}
{{- end -}}
{{- $command := include "postrider.command" . -}}
{{- if and (eq $command "reconcile") (or .Values.migrateSecret (include "postrider.enabled" .Values.ingress)) -}}
{{- fail "reconcile has neither tables nor a web page: unset migrateSecret and ingress.enabled" -}}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "postrider.metadata" . | nindent 2 }}
spec:
  replicas: {{ ternary (min 1 .Values.replicas) .Values.replicas (eq $command "reconcile") }}
  # A relay whose events are refused becomes unready only after it has tried for a while.
  minReadySeconds: 30
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      {{- include "postrider.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "postrider.labels" . | nindent 8 }}
        {{- range $name, $value := omit (.Values.podLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
        {{ quote $name }}: {{ include "postrider.text" $value }}
        {{- end }}
      annotations:
        checksum/config: {{ include "postrider.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- include "postrider.texts" . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- $pullSecrets := list }}
      {{- range .Values.image.pullSecrets }}
      {{- $pullSecrets = append $pullSecrets (ternary . (dict "name" (toString .)) (kindIs "map" .)) }}
      {{- end }}
      {{- range $field, $value := dict "serviceAccountName" .Values.serviceAccountName "priorityClassName" .Values.priorityClassName "imagePullSecrets" $pullSecrets "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations "affinity" .Values.affinity }}
      {{- if $value }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      securityContext:
        {{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
        {{- $given := .Values.podSecurityContext | default (dict "runAsUser" 65532 "runAsGroup" 65532) }}
        {{- mergeOverwrite $restricted $given | toYaml | nindent 8 }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "postrider.labels" . | nindent 14 }}
      {{- if or $nativeSidecars .Values.migrateSecret }}
      initContainers:
        {{- range .Values.sidecars }}
        {{- list (merge (dict "restartPolicy" "Always") .) | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- if .Values.migrateSecret }}
        - name: migrate
          args: [migrate, up, --database, "@/run/secrets/owner/database-url"{{ if eq $command "consume" }}, --consumer, {{ include "postrider.consumer" . }}{{ end }}]
          {{- include "postrider.container" . | nindent 10 }}
            - {name: owner, mountPath: /run/secrets/owner, readOnly: true}
      {{- end }}
      containers:
        - name: {{ $command }}
          args: [{{ include "postrider.args" . }}]
          ports:
            - {name: admin, containerPort: 9464}
          # Liveness does not fail in an outage of a database or broker, which no restart
          # would end. Each probe may take 5 s to answer.
          livenessProbe:
            httpGet: {path: {{ include "postrider.basePath" . }}/healthz, port: admin}
            timeoutSeconds: 7
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: {{ include "postrider.basePath" . }}/readyz, port: admin}
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 7
          {{- include "postrider.container" . | nindent 10 }}
        {{- if and .Values.sidecars (not $nativeSidecars) }}
        {{- toYaml .Values.sidecars | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "postrider.configName" . }}}
        - name: secrets
          secret: {secretName: {{ required "secret: name the Secret that has admin-token and the URLs" .Values.secret | quote }}}
        {{- with .Values.migrateSecret }}
        - name: owner
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
