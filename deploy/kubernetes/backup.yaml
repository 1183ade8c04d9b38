# Generated from deploy/helm by `make manifests`. For its use, see docs/src/how-to/containers.md.
# Copy the backups to another place, too: this volume is lost with the namespace.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backups
  labels: {app.kubernetes.io/name: quorate-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # Room for 15 backups: the oldest is removed when the next is complete.
    requests: {storage: 20Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quorate-backup
  labels: {app.kubernetes.io/name: quorate-backup}
spec:
  schedule: "17 3 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would hold back all later ones.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          # Not the label of the nodes: the Services and the disruption budget would count this pod.
          labels: {app.kubernetes.io/name: quorate-backup}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          # The variables of service links would begin with QUORATE_, as ours do.
          enableServiceLinks: false
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: quorate:latest
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              resources:
                requests: {cpu: 100m, memory: 64Mi}
                limits: {memory: 256Mi}
              args: [backup, /backups, --keep, "14", --api, "quorate:8080"]
              volumeMounts:
                - {name: backups, mountPath: /backups}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: quorate-backups}
