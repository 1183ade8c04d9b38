{{- /* Renders nothing. Rejects what values.schema.json cannot explain, and changes that would harm the cluster. */}}
{{- $name := include "quorate.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $replicas := int .Values.replicas }}
{{- $tls := .Values.tls }}
{{- $auth := .Values.auth }}
{{- $metrics := .Values.metrics }}
{{- $archive := include "quorate.archive" . | fromYaml }}

{{- /* The name of a CronJob has at most 52 characters, and ours end in -backup and -verify. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$" $name) }}
  {{- fail (cat "the name" (quote $name) "must begin with a letter, and have at most 45 lower-case letters, digits"
    "and hyphens: set fullnameOverride") }}
{{- end }}
{{- if has (int .Values.service.port) (list 2380 2381) }}
  {{- fail "2380 is the port for peers, and 2381 the one for metrics: choose another service.port" }}
{{- end }}

{{- if and $tls.enabled (not $tls.existingSecret) }}
  {{- fail "tls.enabled needs certificates: set tls.existingSecret to the name of their Secret" }}
{{- end }}
{{- if and (not $tls.enabled) (or $tls.existingSecret $tls.rootSecret $tls.clientCertAuth) }}
  {{- fail "there are TLS settings, but the cluster would use plaintext: set tls.enabled, or remove them" }}
{{- end }}
{{- if and $tls.rootSecret (ne $tls.layout "quorate") }}
  {{- fail "tls.rootSecret is only for tls.layout=quorate: remove it" }}
{{- end }}

{{- if not $auth.enabled }}
  {{- if or $auth.existingSecret $auth.rootPassword $auth.peerToken }}
    {{- fail "there are credentials, but the cluster would be open to all: set auth.enabled, or remove them" }}
  {{- end }}
{{- else if $auth.existingSecret }}
  {{- if or $auth.rootPassword $auth.peerToken }}
    {{- fail "auth.existingSecret replaces auth.rootPassword and auth.peerToken: remove it or them" }}
  {{- end }}
{{- else if not $auth.rootPassword }}
  {{- fail "auth.enabled needs a password for root: set auth.existingSecret or auth.rootPassword" }}
{{- else if and $tls.enabled $auth.peerToken }}
  {{- fail "with tls.enabled, peers use certificates: remove auth.peerToken" }}
{{- else if and $auth.peerToken (lt (len (trim $auth.peerToken)) 16) }}
  {{- fail "auth.peerToken needs at least 16 characters: lengthen it, or remove it to get a generated one" }}
{{- end }}
{{- if and .Values.peerTokenSecret (not (include "quorate.peerTokenSecret" .)) }}
  {{- fail "peers already have a certificate or a token from tls, auth or extraEnv: remove peerTokenSecret" }}
{{- end }}

{{- /* Only an upgrade of a release that is open already needs no value. Argo CD always renders an installation. */}}
{{- if and (include "quorate.isOpen" .) (not $auth.allowAnonymous) }}
  {{- $opens := .Release.IsInstall }}
  {{- /* Without access to the cluster, `lookup` does not even return an empty list. */}}
  {{- if and (not $opens) (lookup "apps/v1" "StatefulSet" $namespace "") }}
    {{- /* The upgrade of a parent chart can install this one. */}}
    {{- $running := lookup "apps/v1" "StatefulSet" $namespace $name }}
    {{- $opens = not $running }}
    {{- range dig "spec" "template" "spec" "containers" list $running }}
      {{- range .env }}
        {{- $opens = or $opens (has .name (list "QUORATE_ROOT_PASSWORD_FILE" "QUORATE_CLIENT_CERT_AUTH")) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if $opens }}
    {{- fail (cat "with these values, anyone who can connect could read and write all data: set auth.enabled or"
      "tls.clientCertAuth. For an open cluster, or to keep one open, set auth.allowAnonymous=true") }}
  {{- end }}
{{- end }}

{{- if and $metrics.serviceMonitor.enabled (not $metrics.enabled) }}
  {{- fail "metrics.serviceMonitor scrapes the metrics port: set metrics.enabled" }}
{{- end }}
{{- if and $metrics.prometheusRule.enabled (not $metrics.serviceMonitor.enabled) }}
  {{- fail "metrics.prometheusRule selects the job of the ServiceMonitor: set metrics.serviceMonitor.enabled" }}
{{- end }}

{{- if .Values.backup.restore }}
  {{- if gt $replicas 0 }}
    {{- fail "backup.restore needs a stopped cluster: set replicas=0, or clear backup.restore if it is done" }}
  {{- end }}
  {{- if not (or .Values.backup.enabled .Values.backup.existingClaim) }}
    {{- fail "backup.restore reads the backup volume: set backup.enabled or backup.existingClaim" }}
  {{- end }}
{{- end }}

{{- $hasS3Settings := or $archive.credentialsSecret $archive.endpoint $archive.region $archive.caSecret }}
{{- $readsArchive := or $archive.verify.enabled $archive.restore }}
{{- if not $archive.url }}
  {{- if or $hasS3Settings $archive.existingClaim $archive.recipients $archive.unencrypted $readsArchive }}
    {{- fail "there are settings for continuous backup, but nothing is archived: set archive.url, or remove them" }}
  {{- end }}
{{- else if hasPrefix "s3://" $archive.url }}
  {{- if not $archive.credentialsSecret }}
    {{- fail "an archive in S3 needs credentials: set archive.credentialsSecret" }}
  {{- end }}
  {{- if $archive.existingClaim }}
    {{- fail "archive.existingClaim is only for archive.url=file:///archive: remove it" }}
  {{- end }}
{{- else if regexMatch "^file:///archive(/|$)" $archive.url }}
  {{- if not $archive.existingClaim }}
    {{- fail "an archive in a directory needs a volume that all pods share: set archive.existingClaim" }}
  {{- end }}
  {{- if $hasS3Settings }}
    {{- fail "archive.credentialsSecret, endpoint, region and caSecret are only for S3: remove them" }}
  {{- end }}
{{- else }}
  {{- fail "archive.url must begin with s3:// or file:///archive" }}
{{- end }}
{{- if and $archive.url (not $archive.recipients) (not $archive.unencrypted) }}
  {{- fail "the archive holds every value that was ever written: set archive.recipients, or archive.unencrypted" }}
{{- end }}
{{- if and $archive.recipients $archive.unencrypted }}
  {{- fail "archive.recipients and archive.unencrypted contradict each other: remove one" }}
{{- end }}
{{- range $archive.recipients }}
  {{- /* Not in the schema, whose error would print a secret key that was given by mistake. */}}
  {{- if not (regexMatch "^age1[a-z0-9]+$" .) }}
    {{- fail "archive.recipients takes public keys, which begin with age1: print one with `age-keygen -y FILE`" }}
  {{- end }}
{{- end }}
{{- if and $readsArchive $archive.recipients (not $archive.identitySecret) }}
  {{- fail "archive.verify and archive.restore decrypt the archive: set archive.identitySecret" }}
{{- end }}
{{- if $archive.restore }}
  {{- if gt $replicas 0 }}
    {{- fail "archive.restore needs a stopped cluster: set replicas=0, or clear archive.restore if it is done" }}
  {{- end }}
  {{- if .Values.backup.restore }}
    {{- fail "archive.restore and backup.restore contradict each other: clear one" }}
  {{- end }}
{{- else if $archive.restoreTimeline }}
  {{- fail "archive.restoreTimeline is only for archive.restore: clear it" }}
{{- end }}
{{- if $archive.url }}
  {{- range keys (.Values.extraEnv | default dict) }}
    {{- /* The Jobs do not get extraEnv, so they would use another bucket or other credentials than the nodes. */}}
    {{- if or (hasPrefix "QUORATE_BACKUP_" .) (hasPrefix "AWS_" .) }}
      {{- fail (printf "the value `archive` configures continuous backup: remove %s from extraEnv" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- $owned := list "NAME" "DATA_DIR" "API_ADDR" "METRICS_ADDR" "PEER_URL" "ADVERTISE_PEER_URL" "ADVERTISE_CLIENT_URL"
  "INITIAL_CLUSTER" "INITIAL_CLUSTER_STATE" "INITIAL_CLUSTER_TOKEN" "JOIN" "REPLACE_LOST_MEMBER" "ROOT_PASSWORD_FILE"
  "CLIENT_CERT_AUTH" "TLS_DIR" "CERT_FILE" "KEY_FILE" "TRUSTED_CA_FILE" }}
{{- range $owned }}
  {{- if hasKey $.Values.extraEnv (print "QUORATE_" .) }}
    {{- fail (printf "the chart derives QUORATE_%s from its other values: remove it from extraEnv" .) }}
  {{- end }}
{{- end }}

{{- /* The rest needs `lookup`, which finds nothing under `helm template` and Argo CD. */}}
{{- with lookup "v1" "ConfigMap" $namespace (print $name "-bootstrapped") }}
  {{- $hasVolume := false }}
  {{- range until (int (max $replicas 1)) }}
    {{- if lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name .) }}
      {{- $hasVolume = true }}
    {{- end }}
  {{- end }}
  {{- if and $.Release.IsInstall (not $hasVolume) }}
    {{- fail (cat "an earlier installation of" $name "formed a cluster, and its volume claims are gone. To form a new,"
      "empty cluster, first run: kubectl delete configmap" .metadata.name "--namespace" $namespace) }}
  {{- end }}
  {{- $token := dig "metadata" "annotations" "quorate/cluster-token" "" . }}
  {{- if and $token (ne $token (include "quorate.token" $)) }}
    {{- fail (cat "the cluster has the token" (quote $token) "and admits no pod with another:"
      "set clusterToken to it") }}
  {{- end }}
{{- end }}

{{- $policy := include "quorate.networkPolicy" . | fromYaml }}
{{- if and $policy.enabled $policy.admitsAll }}
  {{- $labels := include "quorate.podLabels" . | fromYaml }}
  {{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" $namespace "").items }}
    {{- $selects := include "quorate.selects" (dict "selector" (.spec.podSelector | default dict) "labels" $labels) }}
    {{- if and $selects (has "Ingress" .spec.policyTypes) (ne .metadata.name (print $name "-peers")) }}
      {{- fail (cat "the NetworkPolicy" .metadata.name "restricts who can connect to the pods, and the chart's would"
        "admit anyone: set networkPolicy.allowAll=false, or list networkPolicy.clients") }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* A removed member exits, so a ready pod is still a member. */}}
{{- with and (gt $replicas 0) (lookup "apps/v1" "StatefulSet" $namespace $name) }}
  {{- range untilStep $replicas (int .spec.replicas) 1 }}
    {{- $pod := printf "%s-%d" $name . }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $namespace $pod) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- fail (cat $pod "is still a member, and the quorum would count it. Before you lower replicas, run: kubectl"
          "exec --namespace" $namespace (print $name "-0") "-- /quorate member remove" $pod) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
