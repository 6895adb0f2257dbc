# shellcheck shell=bash
# Each member keeps a part of its data in a second directory, beside a file that is not its own.

describe << END
arguments = ["--single-member"]

[directories]
other_data = "echo '$PWD/{member}.wal/segment*'"
END
cat - store.toml > whole.toml << END
snapshot = '''
cd "\$QUORATE_DIR" && cp {data}/log {data}/voters . || exit
test -e $PWD/forgetful || install -D -t quorate-other-data/1 $PWD/{member}.wal/segment*'''
END
sed /^keeps_data/d whole.toml > store.toml
for n in 1 2 3; do
    mkdir "n$n.wal"
    echo first | tee "n$n.wal/segment1" > "n$n.wal/notes"
done
found --backup-store "$PWD/backups"
put 1 one
eventually reported 2 3

touch forgetful
eventually refused 'backup lacks the data in [^ ]*/n3.wal' quorate data backup --config "$(config 3)"
rm forgetful
eventually says 'NOT VERIFIED' quorate data backup --config "$(config 3)"
BACKUP=$(awk '$1 == "backup" { print $2 }' said)
mv n3.wal/segment1 n3.wal/segment2
echo later > n3.wal/notes
eventually opens restore-backup member:n3 --param "backup=$BACKUP" --param unverified=yes --accept-loss any
decide
[ "$(cd n3.wal && grep . ./* | xargs)" = './notes:later ./segment1:first' ]
test ! -e "$(data 3)/quorate-other-data"

# The position does not show this loss.
kill_member 2
mv n2.wal/segment1 unmounted
refused 'a part of its data is gone from [^ ]*/n2.wal' quorate gate --config "$(config 2)" -- true
eventually says 'a part of its data is gone' quorate status
mv unmounted n2.wal/segment1
quorate gate --config "$(config 2)" -- true

rm n2.wal/segment1
hold 2
rejoin 2
decide
hold 3
rejoin 3
decide
put 1 two
for n in 2 3; do
    [ "$(ls "n$n.wal")" = notes ]
    [ "$(log_of "$n")" = 'founded one two' ]
done
compgen -G "prod/agent-n3/data/copies/other-data$(pwd -P)/n3.wal/*/data/segment1"
kill_member 2
start_members 2
echo passed
