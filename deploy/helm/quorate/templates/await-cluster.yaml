{{- /* Waits for every node: one that restarts in the middle of the bootstrap still needs the initial member list. */}}
{{- $name := include "quorate.name" . }}
{{- $exists := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-bootstrapped") }}
{{- if and (gt (int .Values.replicas) 0) (not $exists) -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-await-cluster
  labels: {app.kubernetes.io/name: {{ $name }}-job}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # Before the hooks of a parent chart, whose default weight is 0.
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1000
  activeDeadlineSeconds: 3600
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}-job}
    spec:
      restartPolicy: OnFailure
      {{- include "quorate.pod" . | nindent 6 }}
      containers:
        {{- range $ordinal := until (int .Values.replicas) }}
        - name: node-{{ $ordinal }}
          {{- include "quorate.container" $ | nindent 10 }}
          args: [ready, --wait, 10m, --api, "{{ $name }}-{{ $ordinal }}.{{ $name }}-peers:{{ int $.Values.service.port }}"]
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 128Mi}
          {{- if $.Values.tls.enabled }}
          env:
            {{- include "quorate.clientTlsEnv" $ | nindent 12 }}
          volumeMounts:
            - {name: secrets, mountPath: /secrets, readOnly: true}
          {{- end }}
        {{- end }}
      {{- if .Values.tls.enabled }}
      volumes:
        {{- include "quorate.clientTlsVolume" . | nindent 8 }}
      {{- end }}
{{- end }}
