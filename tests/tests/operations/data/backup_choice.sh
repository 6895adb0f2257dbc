# shellcheck shell=bash
# The backup that `data list` suggests. The members are fakes: folders with a height and a role.

init --members "$(members)"
for n in 1 2 3; do
    mkdir "files$n"
    echo follower > "files$n/role"
    cat >> "$(config "$n")" << END

[adapter.data]
directory = "$PWD/files$n"
store = "$PWD/store"
position = ["cat", "$PWD/files$n/height"]
check = ["sh", "-c", 'test -e "\$QUORATE_DIR/height"']
role = ["cat", "$PWD/files$n/role"]
END
done
echo writer > files1/role
back_up_at() { echo "$2" > "files$1/height" && back_up "$1"; }
lists() { holds "$2" data list --config "$(config "$1")"; }
suggests() { lists "$1" ".suggested == \"$2\""; }

back_up_at 1 10
says "backup=$BACKUP .*of the writer n1.*resync member:n2" quorate data list --config "$(config 2)"
back_up_at 3 10
FOLLOWER=$BACKUP
for height in 20 30 40; do back_up_at 1 "$height"; done
GOOD=$BACKUP
suggests 1 "$GOOD"
suggests 2 "$FOLLOWER"
lists 1 '.problems == [] and all(.backups[]; .held | not)'

# Passing the old position again does not hide the fall.
back_up_at 1 2
back_up_at 1 50
lists 1 '[.backups[] | select(.held).position] == ["40", "30", "20"]'
says "n1 fell from position 40 to 2.* backup=$GOOD" quorate data list --config "$(config 1)"
says "$GOOD" quorate data verify --config "$(config 1)"

says "released $GOOD" quorate data release --member n1 --config "$(config 2)"
back_up_at 1 60
lists 1 ".problems == [] and .suggested == \"$BACKUP\""

# An emptied member may have no position.
head -c 1000 /dev/zero > files1/data
back_up_at 1 70
GOOD=$BACKUP
rm files1/data
back_up_at 1 ''
says "n1 shrank and has no position after 70.* backup=$GOOD" quorate data list --config "$(config 1)"
echo passed
