# Merge this into /etc/prometheus/prometheus.yml. Each deployment has its own job, whose name must
# contain "respkv". The rule file is listed once for all of them.
rule_files:
  - /etc/prometheus/respkv/alerts.yml

scrape_configs:
  - job_name: @JOB@
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: @CREDENTIALS@/ca.crt
    authorization:
      credentials_file: @CREDENTIALS@/password
    static_configs:
      - targets: @TARGETS@
        labels: {deployment: @NAME@}
