# Generated from deploy/helm by `make manifests`. For its use, see docs/src/how-to/containers.md.
# While this exists, a pod without data joins the cluster through one of these pods, and never forms a new one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-bootstrapped
  labels: {app.kubernetes.io/name: quorate}
data:
  QUORATE_INITIAL_CLUSTER: ""
  QUORATE_JOIN: >-
    quorate-0.quorate-peers:2380,
    quorate-1.quorate-peers:2380,
    quorate-2.quorate-peers:2380,
