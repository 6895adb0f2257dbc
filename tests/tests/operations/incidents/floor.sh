# shellcheck shell=bash
# Four of five Redis servers must work. One is lost, and no other is isolated until it is back.

init --command "redis-server $PWD/{member}.conf" \
    --members "$(members redis://),n4=redis://127.0.0.1:$(port 4),n5=redis://127.0.0.1:$(port 5)"
no_automation
for n in 1 2 3 4 5; do printf '\n[adapter.fence]\n' >> "$(config "$n")"; done
amend_first_charter 's/ min-healthy .*/ min-healthy 4/'
configure_redis 1 2 3 4 5
start_all 1 2 3 4 5
kill_member 5
eventually healthy 4

propose isolate-member member:n4 --param gate=closed
for who in ben chen; do confirmed quorate vote approve "$ID" --context "$who"; done
eventually says 'min-healthy.*healthy_after=3.*min_healthy=4' quorate proposal show "$ID"
has 'quorate override sign --rule min-healthy --proposal'
decisions 0
says PONG redis_at 4 ping

start_member 5
ends 1 EFFECTIVE
refused 'Connection refused' redis_at 4 ping
for n in 1 2 3 5; do says OK redis_at "$n" set key value; done
echo passed
