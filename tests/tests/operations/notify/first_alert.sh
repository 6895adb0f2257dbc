# shellcheck shell=bash
# Turns a real Alertmanager's alert into a restart of an etcd member. The agents propose nothing themselves.

quorate init ./prod --network example.org/prod --cluster kv --adapter etcd \
    --members n1=127.0.0.1:7910,n2=127.0.0.1:7920,n3=127.0.0.1:7930
export QUORATE_CONFIG=./prod/config.toml
for n in 1 2 3; do
    quorate coordinator run --config prod/coordinator-$n/coordinator.toml 2>> coordinator-$n.log &
    QUORATE__AUTOMATION=off quorate agent run --config prod/agent-n$n/agent.toml 2>> agent-$n.log &
  done
for n in 1 2 3; do quorate agent start-member --config prod/agent-n$n/agent.toml; done
cat > alertmanager.yml <<'END'
route: {receiver: quorate, group_by: ['...'], group_wait: 1s, group_interval: 5s}
receivers:
  - name: quorate
    webhook_configs:
      - url: https://127.0.0.1:7700/api/v1/alertmanager
        http_config: &quorate
          authorization: {credentials_file: prod/coordinator-1/alertmanager.token}
          tls_config: {ca_file: prod/ca.pem}
      - {url: 'https://127.0.0.1:7702/api/v1/alertmanager', http_config: *quorate}
      - {url: 'https://127.0.0.1:7704/api/v1/alertmanager', http_config: *quorate}
END
prometheus-alertmanager --config.file alertmanager.yml --storage.path alertmanager \
    --web.listen-address 127.0.0.1:9093 --cluster.listen-address '' 2>> alertmanager.log &
alert() { amtool --alertmanager.url http://127.0.0.1:9093 alert add MemberDown quorate_target=n2 quorate_playbook=s35 "$@"; }
until [ "$(quorate status | grep -c '✔ up')" = 3 ]; do sleep 1; done
kill -9 "$(cut -d ' ' -f 1 prod/agent-n2/data/member.pid)"
until alert --annotation 'summary=n2 does not answer'; do sleep 1; done
until quorate status | grep 'draft approve'; do sleep 1; done
quorate draft list
draft=$(quorate status | sed -n 's/.*draft approve \([0-9a-f]*\).*/\1/p')
quorate draft approve "$draft" --wait
alert --end "$(date -u +%FT%TZ)"
until quorate draft list | grep 'no open drafts'; do sleep 1; done
