# Runs raftstarter's own manifest on Quorate. Copy it here as kube-deploy.yaml, then: kubectl apply -k deploy/raftstarter
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [kube-deploy.yaml]
images:
  # Build the image with `make image`, and push it to your registry.
  - {name: raftstarter, newName: quorate, newTag: latest}
patches:
  # Any node takes any request, so clients use every pod that is ready.
  - patch: |
      apiVersion: v1
      kind: Service
      metadata: {name: raftstarter}
      spec:
        selector: {raft-state: null}
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: raftstarter}
      spec:
        # The first node cannot be ready alone.
        podManagementPolicy: Parallel
        # A RollingUpdate would stop a pod even if another is down. After a change, run: deploy/kubernetes/roll raftstarter
        updateStrategy: {type: OnDelete, rollingUpdate: null}
        template:
          spec:
            # No pod labels itself.
            automountServiceAccountToken: false
            securityContext: {fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch}
            containers:
              - name: raftstarter
                env:
                  - {name: QUORATE_DIALECT, value: raftstarter}
                readinessProbe:
                  httpGet: {path: /readyz, port: 8080}
                  periodSeconds: 2
                  timeoutSeconds: 5
