# A new volume for the first storage pod, and a pod that restores the archive into it.
# Unlike restore.yaml, it does not mount the backups' volume, which may be in a lost zone.
# Set the image, and the size and storage class of the StatefulSet's volumes. See docs/operations/kubernetes.md.
# Afterwards delete only the pod. Deleting this file's objects would delete the restored data.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-copycat-0
  labels: {app: copycat} # as on the claims that the StatefulSet creates
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: v1
kind: Pod
metadata:
  name: copycat-restore
spec:
  terminationGracePeriodSeconds: 1 # sleep ignores SIGTERM as a container's first process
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
    - name: copycat
      image: copycat:local
      command: [sleep, infinity]
      envFrom:
        - secretRef: {name: copycat-archive}
      volumeMounts:
        - {name: data, mountPath: /var/lib/copycat}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
  volumes:
    - {name: data, persistentVolumeClaim: {claimName: data-copycat-0}}
