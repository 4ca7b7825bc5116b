# As ../monitored, for nodes that ask for keys. Prometheus shows one with the grant "monitor":
#   kubectl create secret generic scribe-ledger-monitor --from-literal=key="$(cat prometheus.key)"
#   kubectl apply -k packaging/kubernetes/monitored-with-key
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - ../monitored

patches:
  - target: {kind: ServiceMonitor, name: scribe-ledger}
    patch: |
      - op: add
        path: /spec/endpoints/0/authorization
        value:
          credentials: {name: scribe-ledger-monitor, key: key}
