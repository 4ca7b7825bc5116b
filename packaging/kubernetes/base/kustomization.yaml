# A ledger of three nodes. Install it as docs/packages.md says, which also creates an API key and a NetworkPolicy.
#
# Two things are yours to give: the image (below) and the secret scribe-ledger, whose keys become the nodes' environment.
# The secret turns authentication on, so that applying these files neither opens a ledger nor locks its senders out.
# Keep your changes in a kustomization of your own that has this one among its resources.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

labels:
  - includeSelectors: true
    pairs:
      app.kubernetes.io/name: scribe-ledger

images:
  - name: scribe-ledger
    # Never `latest`: any restart could then upgrade a pod, and there is no downgrade.
    newTag: 0.2.0

replicas:
  - name: scribe-ledger
    count: 3

resources:
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml

# Its name changes with its content, so that a pod keeps its settings until the pod is replaced.
configMapGenerator:
  - name: scribe-ledger
    files: [scribe.toml]
