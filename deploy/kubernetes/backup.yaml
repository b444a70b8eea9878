# A daily backup with the cluster key, which keeps seven files. Copy them out of the Kubernetes cluster too.
# Its volume is in ../kubernetes-backups, so that deleting this directory's objects keeps the backups.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: copycat-backup
spec:
  schedule: 0 3 * * * # the alert CopyCatBackupTooOld assumes this interval
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 21600
      template:
        spec:
          restartPolicy: OnFailure
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: copycat:local
              command:
                - sh
                - -ec
                - |
                  for pod in copycat-0 copycat-1 copycat-2; do
                    copycat-backup "$pod.copycat.$NAMESPACE.svc.cluster.local:11983" /var/lib/copycat-backups 7 && exit
                  done
                  exit 1
              env:
                - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                - {name: COPYCAT_CLUSTER_KEY_FILE, value: /etc/copycat/cluster.key}
              volumeMounts:
                - {name: backups, mountPath: /var/lib/copycat-backups}
                - {name: secrets, mountPath: /etc/copycat, readOnly: true}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
          volumes:
            - {name: backups, persistentVolumeClaim: {claimName: copycat-backups}}
            - {name: secrets, secret: {secretName: copycat, defaultMode: 0440}}
