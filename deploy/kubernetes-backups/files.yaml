# A pod in which to list, check and copy backups. Set the image. See docs/operations/kubernetes.md.
# Delete the pod afterwards: while it has the volume, no backup can run on another machine.
apiVersion: v1
kind: Pod
metadata:
  name: copycat-files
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
      workingDir: /var/lib/copycat-backups
      envFrom:
        - secretRef: {name: copycat-archive, optional: true}
      volumeMounts:
        - {name: backups, mountPath: /var/lib/copycat-backups}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: copycat-backups}}
