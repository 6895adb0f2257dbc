# Prometheus for Quorate; see docs/how-to/get-notified.md. Paths are relative to this file.
# Copy the folder reader/ that `quorate init` wrote beside it, and edit the three lists of targets.
global:
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files: [rules.yml]

alerting:
  alertmanagers:
    - file_sd_configs: [{files: [alertmanagers.yml]}]

# The rules and the dashboard rely on these job names.
scrape_configs:
  # Each coordinator's certificate names the host that it was given in `init --hosts`.
  - job_name: quorate-coordinator
    scheme: https
    tls_config:
      ca_file: reader/ca.pem
      cert_file: reader/tls.pem
      key_file: reader/tls.key
    file_sd_configs: [{files: [coordinators.yml]}]

  - job_name: quorate-agent
    scheme: https
    tls_config:
      ca_file: reader/ca.pem
      cert_file: reader/tls.pem
      key_file: reader/tls.key
      server_name: agent.quorate.internal
    file_sd_configs: [{files: [agents.yml]}]
