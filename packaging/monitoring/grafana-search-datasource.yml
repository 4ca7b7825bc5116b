# Scribe Ledger as a Loki data source. Not run: no test has loaded this file into Grafana.
# Copy it to /etc/grafana/provisioning/datasources/, set the URL, and give Grafana SCRIBE_API_KEY in its environment.
apiVersion: 1
datasources:
  - name: Scribe Ledger
    type: loki
    access: proxy
    url: http://127.0.0.1:8001/api
    jsonData:
      httpHeaderName1: Authorization
      maxLines: 1000
      manageAlerts: false
    secureJsonData:
      httpHeaderValue1: Bearer ${SCRIBE_API_KEY}
