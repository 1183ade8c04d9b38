{{- $name := include "quorate.name" . }}
{{- $policy := include "quorate.networkPolicy" . | fromYaml }}
{{- if $policy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-peers
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    # Only the nodes can connect to the peer port.
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
    {{- with $policy.peers }}
    - ports: [{port: 2380}]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    # All other ports, which include those of sidecars. The first is for network plugins that ignore endPort.
    - ports:
        - {port: {{ int .Values.service.port }}}
        - {port: 1, endPort: 2379}
        - {port: 2381, endPort: 65535}
      {{- if $policy.admitsAll }}
      # Without `from`, anyone can connect, even if another NetworkPolicy admits only some clients.
      {{- else }}
      from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}-job}}
        - podSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}-backup}}
        {{- with $policy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
{{- end }}
