# The ledger with a ServiceMonitor of the Prometheus operator, for nodes without authentication:
# kubectl apply -k packaging/kubernetes/monitored
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - ../base
  - service-monitor.yaml
