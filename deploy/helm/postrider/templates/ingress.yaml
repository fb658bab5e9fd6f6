{{- if include "postrider.enabled" .Values.ingress }}
{{- $host := required "ingress.host: name the host of the web page" .Values.ingress.host }}
{{- $service := printf "%s-web" (include "postrider.name" . | trunc 59) }}
# Unlike the headless service, this one leads only to relays that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $service }}
  labels:
    {{- include "postrider.labels" . | nindent 4 }}
spec:
  {{- if eq (include "postrider.command" .) "consume" }}
  # All pods of a consumer are unready in its broker's outage, when the page is needed most.
  publishNotReadyAddresses: true
  {{- end }}
  ports:
    - {name: web, port: 9464, targetPort: admin}
  selector:
    {{- include "postrider.labels" . | nindent 4 }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "postrider.metadata" . | nindent 2 }}
  {{- with .Values.ingress.annotations }}
  annotations:
    {{- include "postrider.texts" . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.ingress.tlsSecret }}
  tls:
    - {hosts: [{{ quote $host }}], secretName: {{ quote . }}}
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: {{ include "postrider.basePath" . | default "/" | quote }}
            pathType: Prefix
            backend:
              service: {name: {{ $service }}, port: {name: web}}
{{- end }}
