# shellcheck shell=bash
# A survivor that lacks a write starts alone by a file and a flag. The others rejoin.

describe << END
before = "touch {data}/unsafe && test ! -e $PWD/fail"
arguments = ["--single-member"]
detect = "find {data} -name unsafe | grep ."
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

# A step that fails is taken back, and the survivor runs as before.
touch fail
declare_n1 --accept-loss 1
eventually reported 4 1
if decide; then exit 1; fi
recorded 1 'alone. before ended with exit status: 1'
test ! -e "$(data 1)/unsafe"
test ! -e prod/agent-n1/data/system.start
rm fail

declare_n1 --accept-loss 1
decide
recorded 1 'takes writes at position 3, before 3; data loss 1'
put 1 three
compgen -G 'prod/agent-n1/data/copies/*/data/log'
if compgen -G 'prod/agent-n1/data/copies/*/data/cache'; then exit 1; fi

gate() { quorate gate --config "$(config 1)" -- true "$@"; }
gate --other
for spelling in --single-member --single_member --single-member=1 --found; do
    refused 'would start n1 alone' gate "$spelling"
done
touch "$(data 1)/unsafe"
refused 'unsafe, found by .alone. detect in line [0-9]+ .* would start n1 alone' gate --other
rm "$(data 1)/unsafe"
refused DECLARED_DEAD start_member 2

rejoin 2
decide
recorded 2 'without its old data'
grep -qx given-up prod/agent-n2/data/copies/*-old-1/data/log
rejoin 3
decide
recorded 3 'on its old data'
put 3 four
for n in 1 2 3; do [ "$(log_of "$n")" = 'founded one two three four' ]; done

# A readmitted member that has lost its data does not start by itself.
kill_member 3
rm "$(data 3)"/*
refused 'starts only by joining' quorate gate --config "$(config 3)" -- true
echo passed
