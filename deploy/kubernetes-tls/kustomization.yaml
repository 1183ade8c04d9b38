# ../kubernetes with TLS and login: deploy/kubernetes-tls/make-secrets && kubectl apply -k deploy/kubernetes-tls
# After a change, run deploy/kubernetes/roll. New certificates need no restart.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../kubernetes]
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

patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: quorate}
      spec:
        template:
          spec:
            containers:
              - name: quorate
                env:
                  - {name: QUORATE_TLS_DIR, value: /secrets}
                  - {name: QUORATE_ROOT_PASSWORD_FILE, value: /secrets/root-password}
                # A kubelet has no certificate to show. Before you set QUORATE_CLIENT_CERT_AUTH, move the probes to QUORATE_METRICS_ADDR.
                livenessProbe:
                  httpGet: {scheme: HTTPS}
                readinessProbe:
                  httpGet: {scheme: HTTPS}
                volumeMounts:
                  - {name: secrets, mountPath: /secrets, readOnly: true}
            volumes:
              - {name: secrets, secret: {secretName: quorate-nodes, defaultMode: 0440}}
  - patch: |
      apiVersion: batch/v1
      kind: CronJob
      metadata: {name: quorate-backup}
      spec:
        jobTemplate:
          spec:
            template:
              spec:
                containers:
                  - name: backup
                    # Only root may make a backup. Its certificate goes on working when its password is changed.
                    env:
                      - {name: QUORATE_TLS_DIR, value: /secrets}
                    volumeMounts:
                      - {name: secrets, mountPath: /secrets, readOnly: true}
                volumes:
                  - {name: secrets, secret: {secretName: quorate-root, defaultMode: 0440}}
