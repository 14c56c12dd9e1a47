# docs/operate/kubernetes.md explains how to use the chart.

image:
  # Built from conf/znoded.Dockerfile and pushed to your registry.
  repository: znoded
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

clusterDomain: cluster.local

# A Secret with the keys cluster.secret and proxy.secret: two different random texts of 16 bytes or more.
# Empty: the chart makes one. `helm template` and Argo CD would make new secrets each time, so with them name your own.
existingSecret: ""

members:
  replicas: 3
  # How long a pod that is to stop waits until the quorum can spare it. The wait also adds and removes members after a
  # change of `replicas`. It needs a Role and access to the API server; 0 switches it off.
  stopWaitSeconds: 3600
  # An upgrade replaces no pod; one that you delete comes back with the new settings.
  manualUpdate: false
  # Stop all members and proxies, and run an idle pod on each volume, for a restore or a recovery.
  maintenance: false
  # required, preferred or none. A volume ties a member to the zone where it first ran.
  spreadOverZones: required
  spreadOverNodes: required
  # Any keys of docs/reference/configuration.md, such as {limits: {sessions: 50000}}. They win over the chart's own.
  config: {}
  storage:
    size: 10Gi
    # Empty: the default class.
    className: ""
  # No CPU limit: a throttled leader misses heartbeats. Without limits.memory, the request is the limit too.
  # 1Gi has room for a tree of 544 MiB; writes that would grow it further are refused.
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  nodeSelector: {}
  tolerations: []

proxies:
  replicas: 0
  spreadOverZones: preferred
  spreadOverNodes: preferred
  config: {}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
  nodeSelector: {}
  tolerations: []

# For the pods of members and of proxies.
pods:
  annotations: {}
  labels: {}
  priorityClassName: ""
  serviceAccountName: ""
  # At least client.drain_ms plus 20 s.
  terminationGracePeriodSeconds: 60
  # Any uid works. On OpenShift, set runAsUser and fsGroup to null.
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    fsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  # For what `config` needs, such as a keytab or the credentials for S3.
  env: []
  volumes: []
  volumeMounts: []

# The HTTP API, on port 2380.
api:
  enabled: false

# TLS between members, to proxies, for clients (port 2281) and for the HTTP API.
tls:
  enabled: false
  # A CA issuer of cert-manager, such as {name: my-ca, kind: ClusterIssuer}. The chart then asks for the certificates.
  issuerRef: {}
  # Or your own Secrets, each with tls.crt, tls.key and ca.crt.
  memberSecret: ""
  proxySecret: ""
  # Whether clients show a certificate: need, want or none.
  clientAuth: need
  # Keep the plain client port 2181 open too.
  keepPlainPort: false

# Every pod serves /metrics on port 7000.
monitoring:
  # For the Prometheus operator.
  podMonitor: false
  # The rules cover every cluster that a Prometheus scrapes, so switch them on in one release only.
  alerts: false
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboard: false
  # The labels by which your Prometheus selects monitors and rules.
  labels: {}

# Only the release's own pods reach the peer port. Each list holds peers of a NetworkPolicy; an empty one admits nobody.
networkPolicy:
  enabled: true
  clientsFrom: [{namespaceSelector: {}}]
  metricsFrom: [{namespaceSelector: {}}]
  adminFrom: []

disruptionBudget:
  enabled: true
