# Merge this into /etc/prometheus/prometheus.yml. The alerts expect the job name respkv.
rule_files:
  - /etc/prometheus/respkv/alerts.yml

scrape_configs:
  - job_name: respkv
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/respkv/ca.crt
    authorization:
      credentials_file: /etc/prometheus/respkv/password
    static_configs:
      - targets: @TARGETS@
        labels: {deployment: production} # give each deployment its own entry and name
