{{- $name := include "quorate.name" . }}
{{- $port := int .Values.service.port }}
{{- $tls := .Values.tls }}
{{- $archive := include "quorate.archive" . | fromYaml }}
{{- $peerTokenSecret := include "quorate.peerTokenSecret" . }}
{{- $domain := "" }}
{{- with .Values.clusterDomain }}
{{- $domain = printf ".%s.svc.%s" $.Release.Namespace . }}
{{- end }}
{{- /* A kubelet has no client certificate. */}}
{{- $probe := "port: api" }}
{{- if $tls.clientCertAuth }}
{{- $probe = "port: metrics" }}
{{- else if $tls.enabled }}
{{- $probe = "port: api, scheme: HTTPS" }}
{{- end -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  # Gives every pod a DNS name. Nodes must find each other before any of them is ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: peers, port: 2380, targetPort: peers}
    - {name: api, port: {{ $port }}, targetPort: api}
    {{- if .Values.metrics.enabled }}
    - {name: metrics, port: 2381, targetPort: metrics}
    {{- end }}
---
# Any node accepts any request, so clients use this Service and need not know the leader.
{{- if include "quorate.isOpen" . }}
# Until you enable authentication, anyone who can connect to it can read and write all data.
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: api, port: {{ $port }}, targetPort: api}
{{- if and $peerTokenSecret (not .Values.peerTokenSecret) }}
{{- /* Helm's random values change whenever `lookup` finds nothing, as under Argo CD, and a manifest has none. */}}
---
# It has no role, and no pod runs as it. It exists so that Kubernetes generates the Secret below.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $peerTokenSecret }}
  labels: {app.kubernetes.io/name: {{ $name }}}
automountServiceAccountToken: false
---
# The peer token. Kubernetes fills it in once, and keeps it when this is applied again.
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: {{ $peerTokenSecret }}
  labels: {app.kubernetes.io/name: {{ $name }}}
  annotations: {kubernetes.io/service-account.name: {{ $peerTokenSecret }}}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
---
# The nodes that form the cluster. Once the ConfigMap {{ $name }}-bootstrapped exists, it overrides this list.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrap
  labels: {app.kubernetes.io/name: {{ $name }}}
data:
  QUORATE_INITIAL_CLUSTER: >-
    {{- range until (int .Values.replicas) }}
    {{ $name }}-{{ . }}={{ $name }}-{{ . }}.{{ $name }}-peers:2380,
    {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No node can be ready alone, so OrderedReady would never start the second pod.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate stops a pod even if another is down, and ignores the disruption budget. With
  # OnDelete, run deploy/kubernetes/roll after a change.
  updateStrategy: {type: {{ .Values.updateStrategy }}}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels:
        {{- include "quorate.podLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # 5 s until no new requests arrive, 10 s for requests in flight, and time to transfer the leadership and to
      # flush the log.
      terminationGracePeriodSeconds: 60
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologyKeys }}
      topologySpreadConstraints:
        {{- range . }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: {{ $name }}}
        {{- end }}
      {{- end }}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          # Kubernetes reads these at every start of the container, and the last one wins.
          envFrom:
            - configMapRef: {name: {{ $name }}-bootstrap}
            - configMapRef: {name: {{ $name }}-bootstrapped, optional: true}
          env:
            - name: QUORATE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- include "quorate.identityEnv" . | nindent 12 }}
            - {name: QUORATE_API_ADDR, value: ":{{ $port }}"}
            - {name: QUORATE_ADVERTISE_CLIENT_URL, value: "$(QUORATE_NAME).{{ $name }}-peers{{ $domain }}:{{ $port }}"}
            {{- if and (not $domain) (not (hasKey (.Values.extraEnv | default dict) "QUORATE_ALLOWED_HOSTS")) }}
            # The names by which clients in other namespaces reach the nodes. Add your own, such as an Ingress's.
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: QUORATE_ALLOWED_HOSTS
              value: "{{ $name }}.$(NAMESPACE),$(QUORATE_NAME).{{ $name }}-peers.$(NAMESPACE)"
            {{- end }}
            - {name: QUORATE_REPLACE_LOST_MEMBER, value: "true"}
            {{- if include "quorate.hasMetricsPort" . }}
            - {name: QUORATE_METRICS_ADDR, value: ":2381"}
            {{- end }}
            {{- if and $tls.enabled (eq $tls.layout "quorate") }}
            - {name: QUORATE_TLS_DIR, value: /secrets}
            {{- else if $tls.enabled }}
            {{- range list "QUORATE" "QUORATE_PEER" }}
            - {name: {{ . }}_CERT_FILE, value: /secrets/tls.crt}
            - {name: {{ . }}_KEY_FILE, value: /secrets/tls.key}
            - {name: {{ . }}_TRUSTED_CA_FILE, value: /secrets/ca.crt}
            {{- end }}
            {{- end }}
            {{- if $tls.clientCertAuth }}
            - {name: QUORATE_CLIENT_CERT_AUTH, value: "true"}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - {name: QUORATE_ROOT_PASSWORD_FILE, value: /auth/root-password}
            {{- end }}
            {{- if include "quorate.hasAuthPeerToken" . }}
            - {name: QUORATE_PEER_TOKEN_FILE, value: /auth/peer-token}
            {{- else if $peerTokenSecret }}
            - {name: QUORATE_PEER_TOKEN_FILE, value: /peer/token}
            {{- if not (hasKey (.Values.extraEnv | default dict) "QUORATE_PEER_TLS") }}
            # Members prove the cluster's own secret, and a joining node the token. So pods can gain or change the token
            # one at a time.
            - {name: QUORATE_PEER_TLS, value: accept}
            {{- end }}
            {{- end }}
            {{- if include "quorate.usesPassword" . }}
            # For the commands that `kubectl exec` runs.
            {{- include "quorate.passwordEnv" . | nindent 12 }}
            {{- end }}
            {{- if $archive.url }}
            {{- include "quorate.archiverEnv" $archive | nindent 12 }}
            {{- end }}
            {{- range $variable, $value := .Values.extraEnv }}
            {{- /* `quote` alone would print a large number with an exponent. */}}
            - {name: {{ $variable }}, value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}}
            {{- end }}
          ports:
            - {name: api, containerPort: {{ $port }}}
            - {name: peers, containerPort: 2380}
            {{- if include "quorate.hasMetricsPort" . }}
            - {name: metrics, containerPort: 2381}
            {{- end }}
          # The pod serves requests until the other parts of Kubernetes know that it will stop.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          # A node is live while it reads its log, or receives the state from other nodes.
          livenessProbe:
            httpGet: {path: /livez, {{ $probe }}}
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 6
          # The probe includes a linearizable read, which can take seconds on slow disks or between distant nodes.
          readinessProbe:
            httpGet: {path: /readyz, {{ $probe }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            # For `quorate revert`.
            - {name: tmp, mountPath: /tmp}
            {{- if $tls.enabled }}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - {name: auth, mountPath: /auth, readOnly: true}
            {{- end }}
            {{- if $peerTokenSecret }}
            - {name: peer, mountPath: /peer, readOnly: true}
            {{- end }}
            {{- if $archive.url }}
            {{- include "quorate.bucketMounts" $archive | trim | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $tls.enabled }}
        - {name: secrets, secret: {secretName: {{ $tls.existingSecret }}, defaultMode: 0440}}
        {{- end }}
        {{- if .Values.auth.enabled }}
        {{- $keys := list "root-password" }}
        {{- if include "quorate.hasAuthPeerToken" . }}
        {{- $keys = append $keys "peer-token" }}
        {{- end }}
        {{- $volume := dict "name" "auth" "secret" (include "quorate.authSecret" .) "keys" $keys }}
        {{- include "quorate.secretVolume" $volume | nindent 8 }}
        {{- end }}
        {{- if $peerTokenSecret }}
        {{- $volume := dict "name" "peer" "secret" $peerTokenSecret "keys" (list "token") }}
        {{- include "quorate.secretVolume" $volume | nindent 8 }}
        {{- end }}
        {{- if $archive.url }}
        {{- include "quorate.bucketVolumes" $archive | trim | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
