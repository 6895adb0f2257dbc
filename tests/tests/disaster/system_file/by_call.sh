# shellcheck shell=bash
# A survivor goes on alone by a call, without a restart. A call that loses data is harmful.

describe "\$MORE" << END
restart = false
after = "echo {port} > {data}/voters && if [ -e $PWD/lose ]; then echo founded > {data}/log; fi"
END
found
put 2 one
hold 2
hold 3
survivor=$(pid_of 1)
used=$(cat prod/agent-n1/data/gate.used)

says 'takes writes at position 2, before 2' declare_n1
DECISION=2
[ "$(pid_of 1)" = "$survivor" ]
[ "$(cat prod/agent-n1/data/gate.used)" != "$used" ]
put 1 two
[ "$(wc -l < "$(data 2).reads")" = 1 ]

rejoin 2
[ "$(log_of 2)" = 'founded one two' ]
hold 2
touch lose
eventually propose declare-dead --survivor n1 --dead n2=stop --dead n3=stop
refused 'harmful.*takes writes at position 1, and held 3' decide
eventually refused '' store ping 127.0.0.1 "$(port 1)"
echo passed
