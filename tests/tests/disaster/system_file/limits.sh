# shellcheck shell=bash
# `doctor` runs the checks that a file states, and a declaration waits for those that block it.

describe << END
arguments = ["--single-member"]

[directories]
data = "cat $PWD/{member}.moved 2> /dev/null || echo {data}"

[limit.arbiter]
when = "cat $PWD/arbiter 2> /dev/null"
detail = "the cluster has an arbiter"
cure = "remove the arbiter"
blocks = true

[limit.slow]
when = "test -e $PWD/slow"
detail = "it flushes slowly"
cure = "use a faster disk"
END
found
eventually reported 1 3
quorate doctor > said || true
if has 'arbiter|slowly|keeps its data|gave no answer'; then exit 1; fi

echo db9 > arbiter
echo "$PWD/elsewhere" > n2.moved
touch slow
refused 'has an arbiter .db9.' quorate doctor
has 'remove the arbiter'
has 'it flushes slowly'
has 'keeps its data in [^ ]*/elsewhere'

hold 3
hold 2
eventually refused 'has an arbiter' confirmed quorate proposal create declare-dead \
    --survivor n1 --dead n2=stop --dead n3=stop --reason test --dry-run
rm arbiter
declare_n1
decide
echo passed
