# Three nodes, each with a volume of its own: kubectl apply -f deploy/kubernetes/
# Build the image with `make image`, and push it to your registry.
#
# Any node accepts any request, so clients use the Service `quorate` and need not know the leader. To find the leader, ask any
# node: GET /cluster/nodes returns it with its address. Pods are not labelled with it: a pod that may patch pods may do much more.
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels: {app.kubernetes.io/name: quorate}
spec:
  # Gives every pod a DNS name. Nodes must find each other before any of them is ready: they bootstrap the cluster together.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: peers, port: 2380, targetPort: peers}
    - {name: api, port: 8080, targetPort: api}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: api, port: 8080, targetPort: api}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  # Two of three are a quorum.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  replicas: 3
  serviceName: quorate-peers
  # No node can be ready alone, so OrderedReady would never start the second pod.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate stops a pod even if another is down, and ignores the disruption budget. So after each change of
  # this file, run deploy/kubernetes/roll.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
    spec:
      # 5 s until no new requests arrive, 10 s for requests under way, and time to transfer the leadership and to flush the log.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # The variables of service links would begin with QUORATE_, as ours do.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: quorate}
      containers:
        - name: quorate
          image: quorate:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: QUORATE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: QUORATE_DATA_DIR, value: /data/quorate}
            - {name: QUORATE_API_ADDR, value: ":8080"}
            - {name: QUORATE_PEER_URL, value: ":2380"}
            - {name: QUORATE_ADVERTISE_CLIENT_URL, value: "$(QUORATE_NAME).quorate-peers:8080"}
            - name: QUORATE_INITIAL_CLUSTER
              value: "quorate-0=quorate-0.quorate-peers:2380,quorate-1=quorate-1.quorate-peers:2380,quorate-2=quorate-2.quorate-peers:2380"
          ports:
            - {name: api, containerPort: 8080}
            - {name: peers, containerPort: 2380}
          # The pod serves requests until the other parts of Kubernetes know that it will stop. Since Kubernetes 1.30.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          # A node that starts is live, too. The start takes until it has read its log, or has got the state from other nodes.
          livenessProbe:
            httpGet: {path: /livez, port: api}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          # The probe includes a linearizable read, which can take seconds on slow disks or between distant nodes.
          readinessProbe:
            httpGet: {path: /readyz, port: api}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          # More memory than a busy node uses: a machine that runs short evicts the pods that exceed their request first.
          # The node divides the limit among caches, connections, responses and watchers: see "Memory" in docs/src/reference/limits.md.
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
