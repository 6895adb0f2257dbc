# shellcheck shell=bash
# A survivor that lacks a write starts alone by a file and a flag. The others rejoin.

describe << END
before = "touch {data}/unsafe && test ! -e $PWD/fail"
arguments = ["--single-member"]
detect = "ls {data}/unsafe"
END
found
put 1 one
eventually reported 2 3
quorate doctor > said || true
if has 'FAILED|NOT CHECKED +(declare-dead|gate)|system file'; then exit 1; fi

# n3 misses a write, and only n2 holds a further one.
hold 3
put 1 two
echo given-up >> "$(data 2)/log"
hold 2
eventually reported 4 1

# A step that fails is taken back, and the survivor runs as before.
touch fail
refused 'alone. before ended with exit status: 1' declare_n1 --accept-loss 1
DECISION=2
test ! -e "$(data 1)/unsafe" && test ! -e prod/agent-n1/data/system.start
rm fail

says 'takes writes at position 3, before 3.*data loss 1' declare_n1 --accept-loss 1
DECISION=3
put 1 three
compgen -G 'prod/agent-n1/data/copies/*/data/log'
if compgen -G 'prod/agent-n1/data/copies/*/data/cache'; then exit 1; fi

gate() { quorate gate --config "$(config 1)" -- true "$@"; }
gate
for spelling in --single-member --single_member --single-member=1 --found; do
    refused 'would start n1 alone' gate "$spelling"
done
touch "$(data 1)/unsafe"
refused 'unsafe, found by .alone. detect in line [0-9]+ .* would start n1 alone' gate
rm "$(data 1)/unsafe"
refused DECLARED_DEAD start_member 2

says 'without its old data' rejoin 2
DECISION=4
grep -qx given-up prod/agent-n2/data/copies/*-old-1/data/log
says 'on its old data' rejoin 3
put 3 four
for n in 1 2 3; do [ "$(log_of "$n")" = 'founded one two three four' ]; done

# A readmitted member that has lost its data does not start by itself.
kill_member 3
rm "$(data 3)"/*
refused 'starts only by joining' quorate gate --config "$(config 3)" -- true
echo passed
