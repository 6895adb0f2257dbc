# shellcheck shell=bash
# Each member has further logs, named `part.POSITION`. Its position does not show what happens to those.

describe << END
arguments = ["--single-member"]
END
cat - store.toml > whole.toml << 'END'
functions = '''
parts() {
  for part in {data}/part.*; do
    if test -e "$part"; then echo "log_file=${part##*.} $part"; fi
  done
}'''
END
# shellcheck disable=SC2016 # The agent's shell expands these.
sed -e 's|^running = .*[^"]|& \&\& parts \&\& echo committed=$(wc -l < {data}/log)|' \
    -e 's|^stopped_position.*|stopped = "parts; echo position=$(wc -l < {data}/log)"|' whole.toml > store.toml
found
for key in one two three; do put 1 "$key"; done
for n in 2 3; do echo own | tee "$(data "$n")/part.1" > "$(data "$n")/part.3"; done
for n in 2 3; do eventually grep -F part.3 "prod/agent-n$n/data/system.files"; done

mv "$(data 2)/part.1" aside
eventually holds 'any(.findings[]; .result == "failed" and (.message | contains("part.1 is missing")))' doctor
kill_member 2
eventually refused 'part.1 is missing' start_member 2
mv aside "$(data 2)/part.1"
start_members 2

kill_member 3
eventually says 'disk of n3 has not been read' quorate status
echo other > "$(data 3)/part.9"
eventually refused 'part.9 was not written by the member' start_member 3
kill_daemon prod/agent-n3
start_agents 3
eventually says 'n3 holds the data of another cluster' quorate status
eventually refused 'part.9 was not written by the member' start_member 3
eventually opens rejoin member:n3 --accept-loss unrelated
decide
[ "$(log_of 3)" = 'founded one two three' ]
test ! -e "$(data 3)/part.9"
echo passed
