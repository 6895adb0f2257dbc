# Alertmanager for Quorate; see docs/how-to/get-notified.md. Paths are relative to this file.
# Copy reader/ca.pem and the coordinators' shared alertmanager.token beside it. If each has its own token,
# give each URL its own http_config.
route:
  receiver: on-call
  group_by: [alertname, cluster]
  routes:
    # An alert with a target opens a draft, and its end closes the draft.
    - matchers: ['quorate_target != ""']
      receiver: quorate
      group_wait: 5s
      group_interval: 15s
      continue: true
    # People get every alert directly, because without a quorum Quorate sends only an outage's page.
    - receiver: on-call

inhibit_rules:
  - source_matchers: [alertname = QuorateInsufficientMembers]
    target_matchers: ['alertname =~ "QuorateMemberDown|QuorateNoLeader|QuorateCertificationLag"']

receivers:
  # Add your pager here, for example pagerduty_configs or email_configs.
  - name: on-call

  # List every coordinator. Any one of them is enough, and the copies open one draft.
  - name: quorate
    webhook_configs:
      - url: https://127.0.0.1:7700/api/v1/alertmanager
        http_config: &quorate
          authorization: {credentials_file: alertmanager.token}
          tls_config: {ca_file: reader/ca.pem}
      - url: https://127.0.0.1:7702/api/v1/alertmanager
        http_config: *quorate
      - url: https://127.0.0.1:7704/api/v1/alertmanager
        http_config: *quorate
