# Your program, as non-voting nodes without durable storage. See docs/operations/kubernetes.md.
# Set the image, and replace the command: copycat serve only stands in for a program that calls ParseFlags.
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  selector: {app: app}
  ports:
    - {name: http, port: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 2
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: app
          image: copycat:local
          command: [copycat, serve, -probes, "0.0.0.0:8080"]
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: COPYCAT_HOST, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: COPYCAT_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: COPYCAT_PEERS, value: "copycat.$(NAMESPACE).svc.cluster.local"} # the storage nodes
            - {name: COPYCAT_NON_VOTING, value: "true"}
            - {name: COPYCAT_DIR, value: /var/lib/copycat}
            - {name: COPYCAT_CLUSTER_KEY_FILE, value: /etc/copycat/cluster.key}
            # The status page and metrics have no login. For Prometheus, see "Monitoring" in the manual.
            - {name: COPYCAT_HTTP, value: "127.0.0.1:8081"}
            - {name: COPYCAT_JOIN_TIMEOUT, value: 2m}
            # To make the zone the data center, see "Zones" in the manual, and add:
            # - {name: COPYCAT_DC, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
          ports:
            - {name: raft, containerPort: 11983}
            - {name: gossip-tcp, containerPort: 12983}
            - {name: gossip-udp, containerPort: 12983, protocol: UDP}
            - {name: http, containerPort: 8080}
            - {name: metrics, containerPort: 8081}
          volumeMounts:
            - {name: data, mountPath: /var/lib/copycat}
            - {name: secrets, mountPath: /etc/copycat, readOnly: true}
          resources:
            requests: {cpu: 500m, memory: 1536Mi} # see docs/operations/memory.md
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          readinessProbe:
            httpGet: {path: /readyz, port: 8080}
            timeoutSeconds: 5
      volumes:
        - {name: data, emptyDir: {}}
        - {name: secrets, secret: {secretName: copycat, defaultMode: 0440}}
