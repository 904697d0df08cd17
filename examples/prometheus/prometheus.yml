# Prometheus for the cluster of `make run`:
#
#   prometheus --config.file=examples/prometheus/prometheus.yml --storage.tsdb.path=/tmp/prometheus
#
# For your own cluster, start each member with `--listen-metrics-urls http://ADDRESS:2381`, and list these addresses as
# targets. Then you need neither `scheme` nor `tls_config`. See docs/run/monitoring.md.

global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: etcd  # the alerts apply to all jobs with `etcd` in their names, and each job is one cluster
    scheme: https
    tls_config:
      ca_file: ../../pki/ca.pem
    static_configs:
      - targets: ["127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"]

  - job_name: registrar  # of `make registry`; with the compose file or the systemd units, ADDRESS:9101 of each host
    static_configs:
      - targets: ["127.0.0.1:9101"]
