# Generated from deploy/helm by `make manifests`. For its use, see docs/src/how-to/containers.md.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-peers
  labels: {app.kubernetes.io/name: quorate}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: quorate}
  policyTypes: [Ingress]
  ingress:
    # Only the nodes can connect to the peer port.
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: quorate}}
    # All other ports, which include those of sidecars. The first is for network plugins that ignore endPort.
    - ports:
        - {port: 8080}
        - {port: 1, endPort: 2379}
        - {port: 2381, endPort: 65535}
      # Without `from`, anyone can connect, even if another NetworkPolicy admits only some clients.
