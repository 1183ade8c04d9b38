{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "quorate.authSecret" . }}
  labels: {app.kubernetes.io/name: {{ include "quorate.name" . }}}
data:
  root-password: {{ b64enc .Values.auth.rootPassword | quote }}
  {{- with .Values.auth.peerToken }}
  peer-token: {{ b64enc . | quote }}
  {{- end }}
{{- end }}
