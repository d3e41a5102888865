# A Prometheus configuration for one Queen cluster. See docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alerts and the dashboard expect this job name.
  - job_name: queen
    metrics_path: /metrics/prometheus
    # With JWT_ENABLED: a read-only token that is not bound to a tenant. On the proxy's port: the
    # control-plane token. The file is read at every scrape, so the token can be replaced while Prometheus runs.
    # Remove this block if the nodes run without authentication.
    authorization:
      credentials_file: /etc/prometheus/queen.token
    # For nodes that serve HTTPS, add `scheme: https` and `tls_config: {ca_file: ...}`.
    static_configs:
      # List every node. A load balancer would mix the counters of several nodes in one series.
      - targets: ["queen-1:6632", "queen-2:6632", "queen-3:6632"]
        labels:
          cluster: production  # the same on all nodes of a cluster
