# Lets only Prometheus reach port 8081 of the pods, and leaves their other ports open. Set its namespace and label.
# It works only if the cluster's network plugin enforces NetworkPolicy, with endPort. See docs/operations/kubernetes.md.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: copycat-metrics
spec:
  podSelector:
    matchExpressions:
      - {key: app, operator: In, values: [copycat, app]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
          podSelector:
            matchLabels: {app.kubernetes.io/name: prometheus}
      ports:
        - {port: 8081}
    # Policies add up. If yours already restrict these pods, delete this rule, because it would open their other ports.
    - ports:
        - {port: 1, endPort: 8080}
        - {port: 8082, endPort: 65535}
        - {protocol: UDP}
