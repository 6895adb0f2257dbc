# shellcheck shell=bash
# The loss of `shared.sh`, recovered by `declare-dead` without files.

running_cluster --shared-hosts
watch_it
stop prod/{agent-n,coordinator-}{2,3}
eventually status_says 'quorate system arm .*--no-restart'
arm 1 --no-restart
eventually refused 'add --off-until-armed n2,n3' all_operators --suspend --stays-off n2,n3
says 'kv serves.*n2 MUST NOT START.*n3 MUST NOT START' all_operators --suspend --stays-off n2,n3 --off-until-armed n2,n3
write 1 after
holds_all 1
echo passed
