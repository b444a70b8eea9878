# Three storage nodes. Set the image and the volume size. See docs/operations/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: copycat
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they are ready
  selector: {app: copycat}
  ports:
    - {name: raft, port: 11983}
    - {name: gossip-tcp, port: 12983}
    - {name: gossip-udp, port: 12983, protocol: UDP}
    - {name: metrics, port: 8081}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: copycat
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: copycat}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: copycat
spec:
  replicas: 3
  serviceName: copycat
  podManagementPolicy: Parallel # after an outage, no pod is ready until a majority runs
  updateStrategy: {type: OnDelete} # a rolling update could delete a pod while another is unready
  selector:
    matchLabels: {app: copycat}
  template:
    metadata:
      labels: {app: copycat}
    spec:
      affinity:
        podAntiAffinity: # CopyCat cannot tell that two pods share a machine
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: copycat}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule rules out every machine without a zone
          labelSelector:
            matchLabels: {app: copycat}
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
          command: [copycat, serve, -stay, -probes, "0.0.0.0:8080"]
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: COPYCAT_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: COPYCAT_HOST, value: "$(COPYCAT_NAME).copycat.$(NAMESPACE).svc.cluster.local"}
            # The Service's name resolves to the pods that have an address. The second name makes empty pods wait for
            # copycat-0, which has the data after a restore, instead of founding a cluster without it.
            - {name: COPYCAT_PEERS, value: "copycat.$(NAMESPACE).svc.cluster.local,copycat-0.copycat.$(NAMESPACE).svc.cluster.local"}
            - {name: COPYCAT_BOOTSTRAP_EXPECT, value: "3"} # the replicas at the first start
            - {name: COPYCAT_BIND, value: 0.0.0.0}
            - {name: COPYCAT_DIR, value: /var/lib/copycat}
            - {name: COPYCAT_CLUSTER_KEY_FILE, value: /etc/copycat/cluster.key}
            # The status page and metrics have no login. For Prometheus, see "Monitoring" in the manual.
            - {name: COPYCAT_HTTP, value: "127.0.0.1:8081"}
            - {name: COPYCAT_JOIN_TIMEOUT, value: 2m}
            - {name: COPYCAT_REPLACE_AFTER, value: 10m} # longer than a pod needs to move
            # To make the zone the data center, see "Zones" in the manual, and add:
            # - {name: COPYCAT_DC, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
          envFrom: # COPYCAT_ARCHIVE and the AWS_ variables turn the continuous archive on
            - secretRef: {name: copycat-archive, optional: true}
          ports:
            - {name: raft, containerPort: 11983}
            - {name: gossip-tcp, containerPort: 12983}
            - {name: gossip-udp, containerPort: 12983, protocol: UDP}
            - {name: probes, containerPort: 8080}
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
          startupProbe:
            exec:
              command: [copycat, wait, -timeout, 20s]
            timeoutSeconds: 25
            periodSeconds: 10
            failureThreshold: 1000000 # never kill a pod that waits for another
          livenessProbe:
            httpGet: {path: /livez, port: 8080}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: 8080}
            timeoutSeconds: 5
      volumes:
        - {name: secrets, secret: {secretName: copycat, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
