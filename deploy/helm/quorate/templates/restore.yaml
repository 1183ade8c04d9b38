{{- /* Restores a backup or an archive onto the volume of the first pod. The other pods join that one. */}}
{{- $archive := include "quorate.archive" . | fromYaml }}
{{- if or .Values.backup.restore $archive.restore }}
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
          {{- if $archive.restore }}
          args: {{ include "quorate.archiveRestoreArgs" $archive }}
          {{- else }}
          args: [restore, {{ print "/backups/" .Values.backup.restore | quote }}]
          {{- end }}
          env:
            - {name: QUORATE_NAME, value: {{ $name }}-0}
            {{- include "quorate.identityEnv" . | nindent 12 }}
            {{- if $archive.restore }}
            {{- include "quorate.archiveReaderEnv" $archive | trim | nindent 12 }}
            {{- include "quorate.proxyEnv" . | trim | nindent 12 }}
            {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if $archive.restore }}
            {{- include "quorate.archiveReaderMounts" $archive | trim | nindent 12 }}
            {{- else }}
            - {name: backups, mountPath: /backups}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        {{- if $archive.restore }}
        {{- include "quorate.archiveReaderVolumes" $archive | trim | nindent 8 }}
        {{- else }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ include "quorate.backupClaim" . }}}
        {{- end }}
{{- end }}
