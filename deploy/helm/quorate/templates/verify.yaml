{{- $archive := include "quorate.archive" . | fromYaml }}
{{- if $archive.verify.enabled }}
{{- $name := include "quorate.name" . -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-verify
  labels: {app.kubernetes.io/name: {{ $name }}-verify}
spec:
  schedule: {{ quote $archive.verify.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would hold back all later ones.
      activeDeadlineSeconds: 21600
      # Each attempt downloads the whole state.
      backoffLimit: 1
      template:
        metadata:
          # Not the label of the nodes: the Services and the disruption budget would count this pod.
          labels: {app.kubernetes.io/name: {{ $name }}-verify}
        spec:
          restartPolicy: Never
          {{- include "quorate.pod" . | nindent 10 }}
          containers:
            - name: verify
              {{- include "quorate.container" . | nindent 14 }}
              args: [verify, {{ quote $archive.url }}, --newest{{ with $archive.verify.timeline }}, --timeline, {{ quote . }}{{ end }}]
              env:
                - {name: TMPDIR, value: /scratch}
                {{- include "quorate.archiveReaderEnv" $archive | trim | nindent 16 }}
                {{- include "quorate.proxyEnv" . | trim | nindent 16 }}
              # A replay runs the state machine and the store, as a node does.
              resources:
                {{- toYaml .Values.resources | nindent 16 }}
              volumeMounts:
                - {name: scratch, mountPath: /scratch}
                {{- include "quorate.archiveReaderMounts" $archive | trim | nindent 16 }}
          volumes:
            - name: scratch
              emptyDir: {sizeLimit: {{ $archive.verify.scratchSize | default .Values.storage.size }}}
            {{- include "quorate.archiveReaderVolumes" $archive | trim | nindent 12 }}
{{- end }}
