# A cluster of three as a StatefulSet, kept for those who run it. For a new cluster use the Helm chart: docs/operate/kubernetes.md.
# Clients connect to znoded:2181.
#   kubectl create secret generic znoded --from-literal=cell.secret="$(openssl rand -hex 32)"
#   kubectl apply -f conf/kubernetes.yaml

apiVersion: v1
kind: ConfigMap
metadata:
  name: znoded
data:
  # Each pod puts "member = N" in front of this, and its namespace into the client addresses.
  znoded.toml: |
    data_dir = "/var/lib/znoded/data"

    [client]
    listen = ["tcp:2181"]

    # For the kubelet's probes and for Prometheus. It has no password: keep other pods out with a NetworkPolicy,
    # but let the members reach each other's.
    [admin]
    listen = "tcp:8080"

    [cluster]
    listen = "tcp:2888"
    secret_file = "/etc/znoded/secret/cell.secret"

    [cluster.members.1]
    peer = "znoded-0.znoded-peers:2888"
    client = "znoded-0.znoded-peers:2181"

    [cluster.members.2]
    peer = "znoded-1.znoded-peers:2888"
    client = "znoded-1.znoded-peers:2181"

    [cluster.members.3]
    peer = "znoded-2.znoded-peers:2888"
    client = "znoded-2.znoded-peers:2181"
---
apiVersion: v1
kind: Service
metadata:
  name: znoded-peers
spec:
  clusterIP: None
  # Members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  ipFamilyPolicy: PreferDualStack
  selector: {app: znoded}
  ports:
    - {name: tcp-peer, port: 2888}
    - {name: tcp-client, port: 2181}
---
apiVersion: v1
kind: Service
metadata:
  name: znoded
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: znoded}
  ports:
    - {name: tcp-client, port: 2181}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: znoded
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: znoded}
---
# The stop hook reads the number of replicas, and whether its own namespace is being deleted.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: znoded
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [znoded], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: znoded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: znoded}
subjects:
  - {kind: ServiceAccount, name: default}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: znoded
spec:
  serviceName: znoded-peers
  replicas: 3
  # Bootstrap needs all members; with OrderedReady the first pod would wait for the second forever.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: znoded}
  template:
    metadata:
      labels: {app: znoded}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 3660 # the stop hook waits for up to an hour
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001 # any uid works; on OpenShift remove this line and the next
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: znoded}
      containers:
        - name: znoded
          image: znoded # built from conf/znoded.Dockerfile; name it as your registry does
          command:
            - sh
            - -ec
            - |
              number=$((${POD_NAME##*-} + 1))
              qualify="/^client = /s/-peers:/-peers${POD_NAMESPACE:+.$POD_NAMESPACE.svc}:/"
              { echo "member = $number"; sed "$qualify" /etc/znoded/config/znoded.toml; } > /run/znoded/znoded.toml
              exec twistd --nodaemon --pidfile= znoded --config=/run/znoded/znoded.toml
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
          ports:
            - {name: client, containerPort: 2181}
            - {name: peer, containerPort: 2888}
            - {name: admin, containerPort: 8080}
          # Recovery takes time in proportion to the data: up to 15 minutes are allowed.
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 2
            failureThreshold: 450
            terminationGracePeriodSeconds: 60
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # With a revision, an update goes on past pods that cannot run.
          readinessProbe:
            httpGet: {path: "/readyz?revision=1", port: admin}
            periodSeconds: 2
          # The pod runs on until the quorum can spare it.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - znoded pre-stop znoded --data-dir /var/lib/znoded/data --account /etc/znoded/account 2>&1 | tee -a /proc/1/fd/1
          # No CPU limit: a throttled leader misses heartbeats.
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/znoded}
            - {name: config, mountPath: /etc/znoded/config}
            - {name: secret, mountPath: /etc/znoded/secret}
            - {name: run, mountPath: /run/znoded}
            - {name: account, mountPath: /etc/znoded/account}
      volumes:
        - name: config
          configMap: {name: znoded}
        - name: secret
          secret: {secretName: znoded, defaultMode: 288} # 0440
        - name: run
          emptyDir: {}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
