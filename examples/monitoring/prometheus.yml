# Prometheus configuration for a weir cluster. Prometheus only needs to reach the nodes: they
# list what to scrape and also serve the workers' metrics.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: weir
    scheme: https
    tls_config: &tls
      ca_file: /etc/weir/tls/ca.pem # the cluster's CA
    # All nodes return the same list, which has each worker once. Several nodes are named here
    # in case one is down.
    http_sd_configs:
      - {url: 'https://n1.paris.example.org:7001/sd', tls_config: *tls}
      - {url: 'https://n2.dublin.example.org:7001/sd', tls_config: *tls}
  # Metrics from the node exporters on the workers' machines.
  - job_name: weir-hosts
    scheme: https
    tls_config: *tls
    http_sd_configs:
      - {url: 'https://n1.paris.example.org:7001/sd?of=host-metrics', tls_config: *tls}
      - {url: 'https://n2.dublin.example.org:7001/sd?of=host-metrics', tls_config: *tls}
    relabel_configs:
      - {target_label: job, replacement: weir-hosts}
