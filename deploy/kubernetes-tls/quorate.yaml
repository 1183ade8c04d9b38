# Generated from deploy/helm by `make manifests`. For its use, see docs/src/how-to/containers.md.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
---
# The nodes that form the cluster. Once the ConfigMap quorate-bootstrapped exists, it overrides this list.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-bootstrap
  labels: {app.kubernetes.io/name: quorate}
data:
  QUORATE_INITIAL_CLUSTER: >-
    quorate-0=quorate-0.quorate-peers:2380,
    quorate-1=quorate-1.quorate-peers:2380,
    quorate-2=quorate-2.quorate-peers:2380,
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels: {app.kubernetes.io/name: quorate}
spec:
  # Gives every pod a DNS name. Nodes must find each other before any of them is ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: peers, port: 2380, targetPort: peers}
    - {name: api, port: 8080, targetPort: api}
---
# Any node accepts any request, so clients use this Service and need not know the leader.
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
  # With Parallel, a RollingUpdate stops a pod even if another is down, and ignores the disruption budget. With
  # OnDelete, run deploy/kubernetes/roll after a change.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
    spec:
      # 5 s until no new requests arrive, 10 s for requests in flight, and time to transfer the leadership and to
      # flush the log.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      # The variables of service links would begin with QUORATE_, as ours do.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # Kubernetes reads these at every start of the container, and the last one wins.
          envFrom:
            - configMapRef: {name: quorate-bootstrap}
            - configMapRef: {name: quorate-bootstrapped, optional: true}
          env:
            - name: QUORATE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: QUORATE_DATA_DIR, value: /data/quorate}
            - {name: QUORATE_PEER_URL, value: ":2380"}
            - {name: QUORATE_ADVERTISE_PEER_URL, value: "$(QUORATE_NAME).quorate-peers:2380"}
            - {name: QUORATE_INITIAL_CLUSTER_TOKEN, value: "quorate"}
            - {name: QUORATE_API_ADDR, value: ":8080"}
            - {name: QUORATE_ADVERTISE_CLIENT_URL, value: "$(QUORATE_NAME).quorate-peers:8080"}
            # The names by which clients in other namespaces reach the nodes. Add your own, such as an Ingress's.
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: QUORATE_ALLOWED_HOSTS
              value: "quorate.$(NAMESPACE),$(QUORATE_NAME).quorate-peers.$(NAMESPACE)"
            - {name: QUORATE_REPLACE_LOST_MEMBER, value: "true"}
            - {name: QUORATE_TLS_DIR, value: /secrets}
            - {name: QUORATE_ROOT_PASSWORD_FILE, value: /auth/root-password}
          ports:
            - {name: api, containerPort: 8080}
            - {name: peers, containerPort: 2380}
          # The pod serves requests until the other parts of Kubernetes know that it will stop.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          # A node is live while it reads its log, or receives the state from other nodes.
          livenessProbe:
            httpGet: {path: /livez, port: api, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          # The probe includes a linearizable read, which can take seconds on slow disks or between distant nodes.
          readinessProbe:
            httpGet: {path: /readyz, port: api, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            # For `quorate revert`.
            - {name: tmp, mountPath: /tmp}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: auth, mountPath: /auth, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: secrets, secret: {secretName: quorate-nodes, defaultMode: 0440}}
        - name: auth
          secret:
            secretName: quorate-nodes
            defaultMode: 0440
            items:
              - {key: root-password, path: root-password}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
