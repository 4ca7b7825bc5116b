# Who reaches the nodes. No kustomization lists this file, because it would cut the senders of an existing installation
# off: label their namespaces first, and add any other port that they use.
#   kubectl label namespace NAME scribe-ledger-client=true
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: scribe-ledger
  labels:
    app.kubernetes.io/name: scribe-ledger
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: scribe-ledger
  policyTypes: [Ingress]
  ingress:
    # The members reach every port.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: scribe-ledger
    # Clients in this namespace, and in the labelled ones.
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              scribe-ledger-client: "true"
      ports:
        - port: http
