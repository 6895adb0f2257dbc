# shellcheck shell=bash
# The members run the first etcd on the PATH. The host of n3 is then set up again with an older minor release.

minor_of() { "$1" --version | awk -F '[ .]' 'NR == 1 { print $4 }'; }
NEWER=$(command -v etcd)
for program in $(type -ap etcd); do [ "$(minor_of "$program")" -ge "$(minor_of "$NEWER")" ] || OLDER=$program; done
: "${OLDER:?put an older minor release of etcd at the end of the PATH}"

mkdir installed
ln -s "$NEWER" installed/etcd
export PATH=$PWD/installed:$PATH
init_etcd
no_automation
start_etcd
write 1 before

kill_member 3
rm -r prod/agent-n3/member
ln -sf "$OLDER" installed/etcd
eventually propose rejoin member:n3
for who in ben chen; do confirmed quorate vote approve "$ID" --context "$who"; done
eventually says "etcd-version: [^ ]*etcd is etcd 3.* install etcd 3.$(minor_of "$NEWER") on this host" quorate proposal show "$ID"
decisions 0
ln -sf "$NEWER" installed/etcd
says ' effective' outcome
holds_all 3
echo passed
