# Prometheus beside the nodes of compose.yaml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: scribe-ledger
    metrics_path: /metrics/prometheus
    static_configs:
      - targets: ["node1:8001", "node2:8001", "node3:8001"]
    # Nodes that ask for no key ignore it.
    authorization:
      credentials_file: scribe.key
