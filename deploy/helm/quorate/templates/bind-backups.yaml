{{- /*
Most storage classes bind a claim only when a pod uses it. Without this Job, `helm --wait` and Argo CD would wait for
the first backup.
*/}}
{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) }}
{{- $name := include "quorate.name" . }}
{{- $pod := include "quorate.pod" . }}
{{- $container := include "quorate.clientContainer" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so other settings need another name.
  name: {{ $name }}-bind-{{ print .Chart.Version $pod $container | sha256sum | trunc 8 }}
  labels: {app.kubernetes.io/name: {{ $name }}-job}
spec:
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ $name }}-job}
    spec:
      restartPolicy: Never
      {{- $pod | nindent 6 }}
      containers:
        - name: bind
          {{- $container | nindent 10 }}
          args: [--version]
          volumeMounts:
            - {name: backups, mountPath: /backups}
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: {{ include "quorate.backupClaim" . }}}
{{- end }}
