{{- /* The chart's folder `monitoring` is a link to deploy/monitoring, which `helm package` resolves. */}}
{{- $name := include "quorate.name" . }}
{{- $label := dict "app.kubernetes.io/name" $name }}
{{- $job := include "quorate.job" . }}
{{- $metrics := .Values.metrics }}
{{- $missing := "the chart lacks its folder monitoring: copy the chart with `cp -rL`, or use `helm package`" }}
{{- if $metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- toYaml (merge (dict) $label $metrics.serviceMonitor.labels) | nindent 4 }}
spec:
  # Only the Service for peers has the port, and it includes the pods that are not ready.
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  endpoints:
    - port: metrics
      interval: {{ $metrics.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        # A pod's address changes when it is replaced, and its name does not.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
          replacement: "${1}.{{ $name }}-peers:{{ .Values.service.port }}"
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
{{- /* Every selector gets this release's job, or each release would also alert for all others. */}}
{{- $alerts := .Files.Get "monitoring/alerts.yml" | required $missing | fromYaml }}
{{- $selector := printf "{job=%q}" $job }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- $expr := regexReplaceAll `\bquorate_\w+` .expr (print "${0}" $selector) | replace "}{" "," }}
{{- $_ := set . "expr" (replace `{job=~".*quorate.*"}` $selector $expr) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- toYaml (merge (dict) $label $metrics.prometheusRule.labels) | nindent 4 }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- toYaml (merge (dict) $label $metrics.dashboard.labels) | nindent 4 }}
data:
  quorate.json: {{ .Files.Get "monitoring/grafana.json" | required $missing | quote }}
{{- end }}
