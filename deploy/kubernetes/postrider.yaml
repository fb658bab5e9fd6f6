---
# Source: postrider/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: postrider
  labels:
    app.kubernetes.io/name: "postrider"
    app.kubernetes.io/instance: "postrider"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "postrider"
      app.kubernetes.io/instance: "postrider"
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9464}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring

---
# Source: postrider/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: postrider
  labels:
    app.kubernetes.io/name: "postrider"
    app.kubernetes.io/instance: "postrider"
spec:
  maxUnavailable: 1
  # A relay that never reached its database must not hold up the drain of a node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: "postrider"
      app.kubernetes.io/instance: "postrider"

---
# Source: postrider/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: postrider
  labels:
    app.kubernetes.io/name: "postrider"
    app.kubernetes.io/instance: "postrider"
spec:
  # Each relay has metrics of its own, also one that is not ready.
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - {name: admin, port: 9464, targetPort: admin}
  selector:
    app.kubernetes.io/name: "postrider"
    app.kubernetes.io/instance: "postrider"

---
# Source: postrider/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: postrider
  labels:
    app.kubernetes.io/name: "postrider"
    app.kubernetes.io/instance: "postrider"
spec:
  replicas: 2
  # A relay whose events are refused becomes unready only after it has tried for a while.
  minReadySeconds: 30
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      app.kubernetes.io/name: "postrider"
      app.kubernetes.io/instance: "postrider"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: "postrider"
        app.kubernetes.io/instance: "postrider"
      annotations:
        checksum/config: "a170f097ec4d97415be22a3e690d381387c31ffca1192266bc949c7bd1442ab7"
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: "postrider"
              app.kubernetes.io/instance: "postrider"
      containers:
        - name: relay
          args: [relay]
          ports:
            - {name: admin, containerPort: 9464}
          # Liveness does not fail in an outage of a database or broker, which no restart
          # would end. Each probe may take 5 s to answer.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 7
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 7
          image: "postrider:v0.1.0"
          resources:
            limits:
              memory: 384Mi
            requests:
              cpu: 100m
              memory: 192Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: config, mountPath: /etc/postrider, readOnly: true}
            - {name: secrets, mountPath: /run/secrets/postrider, readOnly: true}
      volumes:
        - name: config
          configMap: {name: postrider-a170f097ec}
        - name: secrets
          secret: {secretName: "postrider"}
---
# Source: postrider/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: postrider-a170f097ec
  labels:
    app.kubernetes.io/name: "postrider"
    app.kubernetes.io/instance: "postrider"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/resource-policy: keep
data:
  postrider.yaml: |
    admin:
      insecure_http: true
      listen: :9464
      token_file: /run/secrets/postrider/admin-token
    brokers:
    - url_file: /run/secrets/postrider/broker-url
    databases:
    - url_file: /run/secrets/postrider/database-url
    log:
      format: json

