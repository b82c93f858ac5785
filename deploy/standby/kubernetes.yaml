# Two servers behind HAProxy. Clients connect to kafka.seglog.svc:9092.
# This file has not run in a cluster. A test checks it against the schema of Kubernetes.
#
# 1. Build deploy/Containerfile, push the image, and put its name below.
# 2. kubectl apply -f deploy/standby/kubernetes.yaml
# 3. kubectl -n seglog create secret generic store --from-env-file=FILE
#    FILE has STORE_URL=s3://bucket/prefix, and the AWS_ variables for the bucket.
# 4. logtool init s3://bucket/prefix
#    Run it once, from any machine. The pods refuse an empty store until then, because its URL may be mistyped.
# 5. kubectl label namespace NAME seglog-client=true
#    Every pod there can then read, write and delete everything. If the cluster does not enforce network
#    policies, every pod in the cluster can.
apiVersion: v1
kind: Namespace
metadata: {name: seglog}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: clients, namespace: seglog}
spec:
  podSelector: {}
  ingress:
    - from:
        - podSelector: {}
        - namespaceSelector: {matchLabels: {seglog-client: "true"}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: seglog, namespace: seglog}
spec:
  serviceName: servers
  replicas: 2
  # Either server must be able to start while the other is absent.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: seglog}}
  template:
    metadata: {labels: {app: seglog}}
    spec:
      terminationGracePeriodSeconds: 120
      securityContext: {runAsNonRoot: true, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: seglog}}
      containers:
        - name: seglog
          image: example.invalid/seglog
          args:
            - serve
            - /data/logs # the top of a volume may have lost+found
            - --remote=$(STORE_URL)
            - --sync=remote
            - --standby
            - --listen=0.0.0.0:9092
            - --advertise=kafka.seglog.svc:9092
            - --allow-unauthenticated-network
            - --metrics=0.0.0.0:9404
            - --allow-unauthenticated-metrics
          envFrom: [{secretRef: {name: store}}]
          volumeMounts: [{name: data, mountPath: /data}]
          # No probe may use /readyz, which a standby never passes.
          livenessProbe:
            httpGet: {path: /livez, port: 9404}
            timeoutSeconds: 5
          # This routes no traffic. It makes an update or a drain wait until the restarted server can take over.
          readinessProbe:
            httpGet: {path: /healthz, port: 9404}
            timeoutSeconds: 5
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: seglog, namespace: seglog}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: seglog}}
---
apiVersion: v1
kind: Service
metadata: {name: servers, namespace: seglog}
spec:
  clusterIP: None
  # A writer with a health problem still serves.
  publishNotReadyAddresses: true
  selector: {app: seglog}
  ports: [{name: kafka, port: 9092}, {name: metrics, port: 9404}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: proxy, namespace: seglog}
data:
  # The file haproxy.cfg explains these lines.
  haproxy.cfg: |
    defaults
        mode tcp
        timeout connect 200ms
        timeout check 1s
        timeout client 15m
        timeout server 15m
    resolvers dns
        parse-resolv-conf
        hold nx 20d
        hold other 20d
        hold refused 20d
        hold timeout 20d
    listen kafka
        bind :9092
        option httpchk GET /readyz
        default-server check inter 200ms rise 1 fall 2 on-marked-down shutdown-sessions
        default-server resolvers dns resolve-prefer ipv4 init-addr none
        server a seglog-0.servers.seglog.svc.cluster.local:9092 port 9404
        server b seglog-1.servers.seglog.svc.cluster.local:9092 port 9404
        server waiting 127.0.0.1:9091 backup no-check
        retries 100
        option redispatch 1
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy, namespace: seglog}
spec:
  replicas: 2
  selector: {matchLabels: {app: proxy}}
  template:
    metadata: {labels: {app: proxy}}
    spec:
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: proxy}}
      containers:
        - name: haproxy
          image: docker.io/library/haproxy:2.6
          # Without a limit on connections, HAProxy sizes its memory by the limit on open files.
          args: [haproxy, "-n", "10000", -f, /usr/local/etc/haproxy/haproxy.cfg]
          volumeMounts: [{name: config, mountPath: /usr/local/etc/haproxy}]
          readinessProbe:
            tcpSocket: {port: 9092}
      volumes: [{name: config, configMap: {name: proxy}}]
---
apiVersion: v1
kind: Service
metadata: {name: kafka, namespace: seglog}
spec:
  selector: {app: proxy}
  ports: [{name: kafka, port: 9092}]
