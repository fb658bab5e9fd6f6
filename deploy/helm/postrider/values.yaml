image:
  # Where you pushed what deploy/Dockerfile builds.
  repository: postrider
  # Default: the chart's appVersion.
  tag: ""
  # Pins the image, as sha256:HASH.
  digest: ""
  pullPolicy: ""
  # The names of Secrets, as [regcred] or [{name: regcred}].
  pullSecrets: []

# What the pods run: relay, consume, or reconcile (with --watch). Install a release for each,
# or make this chart a dependency of yours under an alias for each.
command: relay

# The consumer's name. consume and reconcile need it.
consumer: ""

# More flags of the command, such as [--topic, orders]. Put no password here.
extraArgs: []

# One process takes over when another stops. They share the work when that helps.
# reconcile always has one.
replicas: 2

# A Secret of yours. Each of its keys is a file in /run/secrets/postrider, which the relay
# reads again when it connects: a rotated password needs no restart. It has admin-token,
# for the web page, and whatever config names.
secret: postrider

# The key of that Secret with a second token, such as read-token. It allows no actions and
# shows no payloads, and podMonitor scrapes with it. Empty: podMonitor uses admin-token.
readTokenKey: ""

# postrider.yaml (docs/reference/configuration.md). It becomes a ConfigMap: put no password here.
# The chart sets admin.listen, admin.token_file and admin.insecure_http. For consume, it leaves
# out brokers: add the consumer to config.consumers. For reconcile, it does so unless there are routes.
config:
  databases:
    - url_file: /run/secrets/postrider/database-url
  brokers:
    - url_file: /run/secrets/postrider/broker-url
  log:
    format: json

# A Secret whose key database-url logs in as the owner of the tables. With one, each pod
# runs "migrate up" first, in a container of its own. For a single database, and not for reconcile.
migrateSecret: ""

# Keep it 10 s above relay.drain_timeout.
terminationGracePeriodSeconds: 30

# Raise the memory with relay.memory.
resources:
  requests: {cpu: 100m, memory: 192Mi}
  limits: {memory: 384Mi}

networkPolicy:
  enabled: true
  # Who may reach health checks and metrics besides the node. Empty: nobody.
  from:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  # Rules for DNS, databases and brokers. Empty: the relay may connect to anything.
  egress: []

# For the Prometheus Operator. Here and for prometheusRule, set the labels that your Prometheus
# selects: {release: NAME_OF_ITS_RELEASE} for kube-prometheus-stack.
podMonitor:
  enabled: false
  labels: {}

# The alerts of deploy/prometheus/alerts.yaml. They cover every relay that a Prometheus
# scrapes, so enable them in one release only.
prometheusRule:
  enabled: false
  labels: {}

# Serves the web page under config.admin.base_path. Requests still need a token.
ingress:
  enabled: false
  host: ""
  className: ""
  annotations: {}
  # The Secret with the host's certificate. Leave it empty only if the controller provides
  # TLS in another way, or the token travels unencrypted.
  tlsSecret: ""
  # Where your ingress controller runs. The network policy admits it.
  from:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: ingress-nginx}

# More containers, such as a database proxy. On Kubernetes 1.29 or later, they start before
# the migration and stop after the relay. Give a proxy a startupProbe, so that both wait for it.
sidecars: []

# More volumes of the pod, and their mounts in the relay and the migration.
extraVolumes: []
extraVolumeMounts: []

# Objects are named RELEASE-NAME, where NAME is nameOverride or else the chart's name or alias.
# fullnameOverride replaces the whole name.
nameOverride: ""
fullnameOverride: ""

# Added to runAsNonRoot and the default seccomp profile. Empty: user and group 65532.
# On OpenShift, which assigns the user, set {runAsNonRoot: true}.
podSecurityContext: {}

# A service account of yours, for a cloud's workload identity.
serviceAccountName: ""
env: []
envFrom: []
podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
