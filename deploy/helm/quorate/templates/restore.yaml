{{- /* Restores a backup onto the volume of the first pod. The other pods join that one. */}}
{{- if .Values.backup.restore }}
{{- $name := include "quorate.name" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels: {app.kubernetes.io/name: {{ $name }}-job}
  annotations:
    helm.sh/hook: post-install,post-upgrade
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}-job}
    spec:
      restartPolicy: Never
      {{- include "quorate.pod" . | nindent 6 }}
      containers:
        - name: restore
          {{- include "quorate.container" . | nindent 10 }}
          args: [restore, {{ print "/backups/" .Values.backup.restore | quote }}]
          env:
            - {name: QUORATE_NAME, value: {{ $name }}-0}
            {{- include "quorate.identityEnv" . | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backups, mountPath: /backups}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        - name: backups
          persistentVolumeClaim: {claimName: {{ include "quorate.backupClaim" . }}}
{{- end }}
