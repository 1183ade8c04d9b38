{{/*
The value `archive`, as YAML. `helm upgrade --reuse-values` from an earlier chart omits this chart's defaults, so any
of its keys can be missing.
*/}}
{{- define "quorate.archive" -}}
{{- $defaults := dict "url" "" "verify" (dict "schedule" "47 4 * * *") }}
{{- mergeOverwrite $defaults (deepCopy (.Values.archive | default dict)) | toYaml }}
{{- end }}

{{/* A Job reaches the bucket through the same proxy as the nodes. */}}
{{- define "quorate.proxyEnv" -}}
{{- range $name, $value := .Values.extraEnv }}
{{- if hasSuffix "_PROXY" (upper $name) }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- end }}

{{/* The templates below take that value. */}}

{{/* The variables with which a node or a Job reaches the bucket. */}}
{{- define "quorate.bucketEnv" -}}
{{- if .credentialsSecret }}
- {name: AWS_SHARED_CREDENTIALS_FILE, value: /bucket-credentials/credentials}
{{- end }}
{{- with .endpoint }}
- {name: AWS_ENDPOINT_URL, value: {{ quote . }}}
{{- end }}
{{- with .region }}
- {name: AWS_REGION, value: {{ quote . }}}
{{- end }}
{{- if .caSecret }}
- {name: AWS_CA_BUNDLE, value: /bucket-ca/ca.crt}
{{- end }}
{{- end }}

{{- define "quorate.bucketMounts" -}}
{{- if .credentialsSecret }}
- {name: bucket-credentials, mountPath: /bucket-credentials, readOnly: true}
{{- end }}
{{- if .caSecret }}
- {name: bucket-ca, mountPath: /bucket-ca, readOnly: true}
{{- end }}
{{- if .existingClaim }}
- {name: archive, mountPath: /archive}
{{- end }}
{{- end }}

{{- define "quorate.bucketVolumes" -}}
{{- with .credentialsSecret }}
{{ include "quorate.secretVolume" (dict "name" "bucket-credentials" "secret" . "keys" (list "credentials")) }}
{{- end }}
{{- with .caSecret }}
{{ include "quorate.secretVolume" (dict "name" "bucket-ca" "secret" . "keys" (list "ca.crt")) }}
{{- end }}
{{- with .existingClaim }}
- name: archive
  persistentVolumeClaim: {claimName: {{ . }}}
{{- end }}
{{- end }}

{{/* The variables of a node. It gets only public keys. */}}
{{- define "quorate.archiverEnv" -}}
- {name: QUORATE_BACKUP_TO, value: {{ quote .url }}}
{{- if .unencrypted }}
- {name: QUORATE_BACKUP_UNENCRYPTED, value: "true"}
{{- else }}
- {name: QUORATE_BACKUP_RECIPIENT, value: {{ join "," .recipients | quote }}}
{{- end }}
{{- with .interval }}
- {name: QUORATE_BACKUP_INTERVAL, value: {{ quote . }}}
{{- end }}
{{- /* `with` would skip 0, and the node would then delete what it is meant to keep. */}}
{{- if hasKey . "retention" }}
- {name: QUORATE_BACKUP_RETENTION, value: {{ quote .retention }}}
{{- end }}
{{- include "quorate.bucketEnv" . }}
{{- end }}

{{/* The variables, mounts and volumes of a Job that decrypts the archive. */}}
{{- define "quorate.archiveReaderEnv" -}}
{{- include "quorate.bucketEnv" . }}
{{- if .identitySecret }}
- {name: QUORATE_IDENTITY, value: /identity/identity}
{{- end }}
{{- end }}

{{- define "quorate.archiveReaderMounts" -}}
{{- include "quorate.bucketMounts" . }}
{{- if .identitySecret }}
- {name: identity, mountPath: /identity, readOnly: true}
{{- end }}
{{- end }}

{{- define "quorate.archiveReaderVolumes" -}}
{{- include "quorate.bucketVolumes" . }}
{{- with .identitySecret }}
{{ include "quorate.secretVolume" (dict "name" "identity" "secret" . "keys" (list "identity")) }}
{{- end }}
{{- end }}

{{/* The arguments of `quorate restore`, as a list in JSON. */}}
{{- define "quorate.archiveRestoreArgs" -}}
{{- $args := list "restore" .url }}
{{- /* `toString` would print a large number with an exponent. */}}
{{- $target := kindIs "string" .restore | ternary .restore (toJson .restore) }}
{{- if regexMatch "^[0-9]+$" $target }}
  {{- $args = concat $args (list "--to-revision" $target) }}
{{- else if ne $target "newest" }}
  {{- $args = concat $args (list "--to-time" $target) }}
{{- end }}
{{- with .restoreTimeline }}
  {{- $args = concat $args (list "--timeline" .) }}
{{- end }}
{{- toJson $args }}
{{- end }}
