{{- /*
Ends the bootstrap. Helm runs the hook of await-cluster.yaml first, and creates this ConfigMap only if that succeeds.
As a hook it outlives the release, like the volume claims. An upgrade completes an installation that has timed out.
Helm updates a hook by deleting it first, so it is rendered again only if the list changes.
*/}}
{{- $name := include "quorate.name" . }}
{{- /* Not the name of the Service: a certificate for each pod need not have that. */}}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s-peers:2380," $name . $name) }}
{{- end }}
{{- $current := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-bootstrapped") }}
{{- if and $peers (ne (join " " $peers) (dig "data" "QUORATE_JOIN" "" $current)) -}}
# While this exists, a pod without data joins the cluster through one of these pods, and never forms a new one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-bootstrapped
  labels: {app.kubernetes.io/name: {{ $name }}}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "-1"
    quorate/cluster-token: {{ include "quorate.token" . | quote }}
data:
  QUORATE_INITIAL_CLUSTER: ""
  QUORATE_JOIN: >-
    {{- join "\n" $peers | nindent 4 }}
{{- end }}
