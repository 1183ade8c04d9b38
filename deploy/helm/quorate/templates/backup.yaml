{{- if .Values.backup.enabled }}
{{- $name := include "quorate.name" . }}
{{- $backup := .Values.backup }}
{{- $usesPassword := include "quorate.usesPassword" . }}
{{- if not $backup.existingClaim -}}
# Copy the backups to another place, too: this volume is lost with the namespace.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "quorate.backupClaim" . }}
  labels: {app.kubernetes.io/name: {{ $name }}-backup}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with $backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    # Room for {{ add1 $backup.keep }} backups: the oldest is removed when the next is complete.
    requests: {storage: {{ $backup.size }}}
{{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {app.kubernetes.io/name: {{ $name }}-backup}
spec:
  schedule: {{ quote $backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would hold back all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          # Not the label of the nodes: the Services and the disruption budget would count this pod.
          labels: {app.kubernetes.io/name: {{ $name }}-backup}
        spec:
          restartPolicy: Never
          {{- include "quorate.pod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "quorate.clientContainer" . | nindent 14 }}
              args: [backup, /backups, --keep, "{{ $backup.keep }}", --api, "{{ $name }}:{{ .Values.service.port }}"]
              {{- if or .Values.tls.enabled $usesPassword }}
              env:
                {{- if .Values.tls.enabled }}
                {{- include "quorate.clientTlsEnv" . | nindent 16 }}
                {{- end }}
                {{- if $usesPassword }}
                {{- include "quorate.passwordEnv" . | nindent 16 }}
                {{- end }}
              {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- if .Values.tls.enabled }}
                - {name: secrets, mountPath: /secrets, readOnly: true}
                {{- end }}
                {{- if $usesPassword }}
                - {name: auth, mountPath: /auth, readOnly: true}
                {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ include "quorate.backupClaim" . }}}
            {{- if .Values.tls.enabled }}
            {{- include "quorate.clientTlsVolume" . | nindent 12 }}
            {{- end }}
            {{- if $usesPassword }}
            {{- $volume := dict "name" "auth" "secret" (include "quorate.authSecret" .) "keys" (list "root-password") }}
            {{- include "quorate.secretVolume" $volume | nindent 12 }}
            {{- end }}
{{- end }}
