# What to add to the configuration of Prometheus. The names of the jobs stand in alerts and on the dashboard. The pages have
# no TLS: let Prometheus reach them over a network of their own, or run one beside each daemon.
global:
  scrape_interval: 30s
  evaluation_interval: 30s

rule_files:
  - rules.yml

scrape_configs:
  # Each target is the address of `strongroom up --health`. List a host once, whatever its roles.
  # Hosts with the coordinator role:
  - job_name: strongroom-coordinator
    static_configs:
      - targets: ["berlin.example:7412", "paris.example:7412", "ohio.example:7412"]
  # All other hosts. Any name that starts with `strongroom-` works.
  - job_name: strongroom-host
    static_configs:
      - targets: ["vault-1.example:7412", "db-7.example:7412"]
