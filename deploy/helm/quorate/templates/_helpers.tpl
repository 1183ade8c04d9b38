{{/* It is also the value of the only label in the selectors, so releases never select each other's pods. */}}
{{- define "quorate.name" -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if contains .Chart.Name .Release.Name -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-{{ .Chart.Name }}
{{- end -}}
{{- end }}

{{/* Derived, not random: it must be the same after an upgrade, a reinstallation, or a rendering without `lookup`. */}}
{{- define "quorate.token" -}}
{{ .Values.clusterToken | default (printf "%s/%s" .Release.Namespace (include "quorate.name" .)) }}
{{- end }}

{{/* The Prometheus job. The alerts need one for each cluster. */}}
{{- define "quorate.job" -}}
quorate/{{ .Release.Namespace }}/{{ include "quorate.name" . }}
{{- end }}

{{- define "quorate.authSecret" -}}
{{ .Values.auth.existingSecret | default (printf "%s-auth" (include "quorate.name" .)) }}
{{- end }}

{{- define "quorate.backupClaim" -}}
{{ .Values.backup.existingClaim | default (printf "%s-backups" (include "quorate.name" .)) }}
{{- end }}

{{/* Not empty if commands authenticate with root's password, because they have no certificate of root. */}}
{{- define "quorate.usesPassword" -}}
{{- if and .Values.auth.enabled (not (and .Values.tls.enabled (eq .Values.tls.layout "quorate"))) }}true{{ end }}
{{- end }}

{{/* Not empty if anyone who can connect can use the client port, unless someone runs `quorate auth enable`. */}}
{{- define "quorate.isOpen" -}}
{{- if not (or .Values.auth.enabled .Values.tls.clientCertAuth) }}true{{ end }}
{{- end }}

{{/* Not empty if the peer token is in the Secret of `auth`. */}}
{{- define "quorate.hasAuthPeerToken" -}}
{{- $auth := .Values.auth }}
{{- if and $auth.enabled (not .Values.tls.enabled) (or $auth.existingSecret $auth.peerToken) }}true{{ end }}
{{- end }}

{{/* The Secret with the peer token of a release that has no other credential for peers, or nothing. */}}
{{- define "quorate.peerTokenSecret" -}}
{{- $env := .Values.extraEnv | default dict }}
{{- $isInEnv := or (hasKey $env "QUORATE_PEER_TOKEN_FILE") (hasKey $env "QUORATE_PEER_CERT_FILE") }}
{{- if not (or .Values.tls.enabled (include "quorate.hasAuthPeerToken" .) $isInEnv) -}}
{{ .Values.peerTokenSecret | default (printf "%s-peer-token" (include "quorate.name" .)) }}
{{- end }}
{{- end }}

{{/* The value `networkPolicy`, as YAML. `helm upgrade --reuse-values` from an earlier chart omits its defaults. */}}
{{- define "quorate.networkPolicy" -}}
{{- $given := .Values.networkPolicy | default dict -}}
enabled: {{ dig "enabled" true $given }}
admitsAll: {{ and (dig "allowAll" true $given) (not $given.clients) }}
clients: {{ $given.clients | default list | toJson }}
peers: {{ $given.peers | default list | toJson }}
{{- end }}

{{/* The labels of the nodes' pods, as YAML. */}}
{{- define "quorate.podLabels" -}}
{{ toYaml (merge (dict "app.kubernetes.io/name" (include "quorate.name" .)) .Values.podLabels) }}
{{- end }}

{{/* Takes selector and labels. Not empty if the label selector matches. */}}
{{- define "quorate.selects" -}}
{{- $labels := .labels }}
{{- $matches := true }}
{{- range $key, $value := .selector.matchLabels }}
{{- $matches = and $matches (hasKey $labels $key) (eq (get $labels $key) $value) }}
{{- end }}
{{- range .selector.matchExpressions }}
{{- $isFound := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) .values)) }}
{{- $matches = and $matches (eq $isFound (has .operator (list "In" "Exists"))) }}
{{- end }}
{{- if $matches }}true{{ end }}
{{- end }}

{{/* Not empty if the nodes open the metrics port. */}}
{{- define "quorate.hasMetricsPort" -}}
{{- if or .Values.metrics.enabled .Values.tls.clientCertAuth }}true{{ end }}
{{- end }}

{{/* The fields of every pod. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
# The variables of service links would begin with QUORATE_, as ours do.
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {name: {{ quote . }}}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields of every container. */}}
{{- define "quorate.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The fields of a container that runs a client command. */}}
{{- define "quorate.clientContainer" -}}
{{ include "quorate.container" . }}
resources:
  requests: {cpu: 100m, memory: 64Mi}
  limits: {memory: 256Mi}
{{- end }}

{{/* The variables that identify a node, for the node and for a restore. They must follow QUORATE_NAME. */}}
{{- define "quorate.identityEnv" -}}
- {name: QUORATE_DATA_DIR, value: /data/{{ .Values.storage.directory }}}
- {name: QUORATE_PEER_URL, value: ":2380"}
- {name: QUORATE_ADVERTISE_PEER_URL, value: "$(QUORATE_NAME).{{ include "quorate.name" . }}-peers:2380"}
- {name: QUORATE_INITIAL_CLUSTER_TOKEN, value: {{ include "quorate.token" . | quote }}}
{{- end }}

{{- define "quorate.passwordEnv" -}}
- {name: QUORATE_USER, value: root}
- {name: QUORATE_PASSWORD_FILE, value: /auth/root-password}
{{- end }}

{{/* The TLS variables of a client command, for the files of quorate.clientTlsVolume at /secrets. */}}
{{- define "quorate.clientTlsEnv" -}}
{{- if eq .Values.tls.layout "quorate" -}}
- {name: QUORATE_TLS_DIR, value: /secrets}
{{- else -}}
- {name: QUORATE_CACERT, value: /secrets/ca.crt}
{{- if .Values.tls.clientCertAuth }}
- {name: QUORATE_CERT, value: /secrets/tls.crt}
- {name: QUORATE_KEY, value: /secrets/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.clientTlsVolume" -}}
{{- $keys := list "ca.crt" }}
{{- if eq .Values.tls.layout "quorate" }}
{{- $keys = list "ca.pem" "root.pem" "root-key.pem" }}
{{- else if .Values.tls.clientCertAuth }}
{{- $keys = list "ca.crt" "tls.crt" "tls.key" }}
{{- end }}
{{- $secret := .Values.tls.rootSecret | default .Values.tls.existingSecret }}
{{- include "quorate.secretVolume" (dict "name" "secrets" "secret" $secret "keys" $keys) }}
{{- end }}

{{/* Takes name, secret and keys. If a key is missing, the pod does not start, and an event names the key. */}}
{{- define "quorate.secretVolume" -}}
- name: {{ .name }}
  secret:
    secretName: {{ .secret }}
    defaultMode: 0440
    items:
      {{- range .keys }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
{{- end }}
