# shellcheck shell=bash
# A waiting host takes no charter of other operators, and its last step can be killed at any write.

write_file
sed '/^\(key\|request\) /d' quorate.toml > bare.toml
FILE=bare.toml refused 'at least two operators' up n1
[ ! -e n1/agent ]
sign_charter
gives '.waiting | not' up n2 --no-start --dry-run

# The door has no rights.
[ "$(id -u)" != 0 ] || [ "$(stat -c %g n1/door.json)" = 0 ] || [ "$(ss -Hlnte "sport = $((PORT + 4))" | grep -o 'uid:[0-9]*')" = uid:65534 ]

# The same names with other keys: under that file, the grant at the door is a foreign one.
mkdir strangers
(cd strangers && write_file)
FILE=strangers/quorate.toml refused 'signed by 0 of the 3 operators' up n1 --no-start
# One of its signers is not enough.
{ sed '/^\[operator\.ben\]/,$d' quorate.toml && sed -n '/^\[operator\.ben\]/,$p' strangers/quorate.toml; } > mixed.toml
FILE=mixed.toml refused 'signed by 1 of the 3 operators' up n1 --no-start
[ ! -e n1/agent/charter.leaf ] && [ ! -e n1/agent/data ] && [ ! -e n1/coordinator/data ]

# This run ends once it has stored the grant.
mkdir failpoints
echo 'FileToRename kill 1' > failpoints/order
! QUORATE_FAILPOINTS=failpoints up n1 --no-start
[ -e n1/admission.json ]
refused 'answers another request' up n2 --no-start --grant n1/admission.json

for ((n = 1; ; n++)); do
    rm -rf copy failpoints/*
    cp -a n1 copy
    echo "FileToRename kill $n" > failpoints/order
    if INTO=copy QUORATE_FAILPOINTS=failpoints up n1 --no-start; then break; fi
    [ -e failpoints/obeyed ]
    INTO=copy gives '(.waiting | not) and .warnings == []' up n1 --no-start
    INTO=copy gives '.changed | not' up n1 --no-start
done
[ "$n" -gt 8 ]

# A host that waits goes on by itself, and two runs at once do not disturb each other.
up n3 --wait &
up n3 --wait
wait $!
[ ! -e n3/door.json ]
gives '.changed | not' up n3
echo passed
