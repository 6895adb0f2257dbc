# shellcheck shell=bash
# The command for a stopped member runs only on request, and its failure is not taken for an empty disk.

describe << END
arguments = ["--single-member"]
cold_start = true
END
sed -i "s|; wc -l|; test ! -e $PWD/broken \&\& wc -l|" store.toml
found
put 1 one
eventually reported 2 3

# An administrator works on the files of a held member.
hold 3
touch "$(data 3)/copied"
eventually says 'it is stopped, and its disk has not been read' quorate status -o json
eventually quorate agent release --config "$(config 3)" --wait
quorate doctor > said || true
has 'disk has not been read, because'
test ! -e "$(data 3).reads"

touch broken
kill_member 1
kill_member 2
eventually refused 'no disk with data can be read' quorate system start --dry-run
has 'stopped_position ended with'
if has 'backup'; then exit 1; fi

rm broken
eventually quorate system start --wait
put 1 two
[ "$(log_of 1)" = 'founded one two' ]
echo passed
