# shellcheck shell=bash
# A member whose data has lost its position, as in a state transfer, starts on its own disk and on no other.

describe << END
arguments = ["--single-member"]

[cause.half-copied]
detail = "its data may be half copied"
cure = "start it"
END
sed -i "s|^stopped_position.*|stopped = \"echo position=-1; echo cause=half-copied\"|" store.toml
found
put 1 one
eventually reported 2 3
eventually test -e prod/agent-n3/data/member.disk

kill_member 3
gate() { quorate gate --config "$(config 3)" "$@"; }
mv "$(data 3)/.quorate-identity" marker
refused 'lacks the marker' gate
mv marker "$(data 3)/.quorate-identity"
exits 0 gate
echo passed
