# shellcheck shell=bash
# A FAKE system is disarmed. Its command for a stopped member then runs only when a host is armed again.

describe << END
before = "test ! -e $PWD/unprepared || /no/such/program"
arguments = ["--single-member"]
END
sed -i "s|; wc -l|; test ! -e $PWD/broken \&\& wc -l|" store.toml
cat >> store.toml << END
[limit.damage]
when = "test -e $PWD/damaged"
detail = "it cannot start again"
cure = "repair it"
blocks = true
END
found
put 1 one
eventually reported 2 3
quorate system disarm "${KEYS[@]}"
quorate system disarm --config "$(config 3)"
rm -f "$(data 3).reads"

kill_member 3
eventually advises start-member
quorate proposal create rejoin member:n3 --reason 'read its disk' --dry-run || true
quorate doctor || true
start_member 3
eventually healthy 3
test ! -e "$(data 3).reads"

touch damaged
refused 'cannot start again; repair it.*was not stopped' quorate system arm --config "$(config 3)"
mv damaged broken
refused 'could not use the disk of n3.*stopped_position ended with.*runs again' quorate system arm --config "$(config 3)"
mv broken unprepared
refused 'rehearsal failed.*before ended with.*/no/such/program.*runs again' quorate system arm --config "$(config 3)"
rm unprepared
says 'rehearsal passed.*n3 is armed' quorate system arm --config "$(config 3)"
quorate system arm "${KEYS[@]}"
echo passed
