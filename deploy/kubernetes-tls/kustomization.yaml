# The cluster of ../kubernetes with TLS and authentication:
#
#     deploy/kubernetes-tls/make-secrets && kubectl apply -k deploy/kubernetes-tls
#
# After a change, run deploy/kubernetes/roll. New certificates need no restart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [quorate.yaml, backup.yaml, network-policy.yaml]
images:
  # Build the image with `make image`, and push it to your registry.
  - {name: quorate, newName: quorate, newTag: latest}

# The names stay, so Kubernetes changes the files in pods that run.
generatorOptions: {disableNameSuffixHash: true}
secretGenerator:
  # The pods of a StatefulSet have the same volumes. Each takes the files with its own name.
  - name: quorate-nodes
    files:
      - secrets/ca.pem
      - secrets/quorate-0.pem
      - secrets/quorate-0-key.pem
      - secrets/quorate-1.pem
      - secrets/quorate-1-key.pem
      - secrets/quorate-2.pem
      - secrets/quorate-2-key.pem
      - secrets/root-password
      # For commands that `kubectl exec` runs in a pod.
      - secrets/root.pem
      - secrets/root-key.pem
  - name: quorate-root
    files: [secrets/ca.pem, secrets/root.pem, secrets/root-key.pem]
