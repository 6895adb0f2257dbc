#!/usr/bin/env bash
# Appends to `signers`, every 50 ms, the members that run a consensus service with the first
# validator's key: their process exists, and its log says that the service was started.
while sleep 0.05; do
    signing=
    for member in n1 s1 s2; do
        { read -r pid _ <"prod/agent-$member/data/member.pid"; } 2>/dev/null || continue
        grep -qs neo-go "/proc/$pid/comm" || continue
        last=$(grep -hsoE 'node started|(starting|stopping) consensus service' "chain/$member.log" | tail -n 1)
        # A new process has not logged its start until it has opened the log.
        if [ "$last" = 'starting consensus service' ] && grep -qs 'Consensus: {Enabled: true' "chain/$member.yml"; then
            signing+=$member
        fi
    done
    [ -z "$signing" ] || echo "$signing" >>signers
done
