# shellcheck shell=bash
# Installs into a staging directory again and again, while the member's unit and the folder change.

export DESTDIR=$PWD/staged
units=staged/etc/systemd/system
agent=staged/etc/quorate/agent
gate=$units/kv.service.d/quorate-gate.conf
kept=$units/kv.service.d/quorate-flags.conf
up() { quorate up "${@:-$agent}"; }
unit() { printf '[Service]\nUser=%s\nExecStart=/bin/echo %s\n' "${2:-kv}" "$1" > "$units/kv.service"; }
# Prints the arguments that the member gets. The gate of a watched host needs no agent.
runs() {
    touch "$agent/watching"
    ONE='a b' quorate gate --config "$agent/agent.toml" --unit kv.service --
    rm "$agent/watching"
}
# Writes the drop-in as older releases did, with this copy of the command.
older_gate() {
    rm -f "$kept"
    sed -i "s|--unit kv.service --\$|-- /bin/echo $1|" "$gate"
}

quorate init prod --network example.org/prod --cluster kv --adapter etcd --members n1,n2,n3 --unit kv.service --data-dir /srv/kv
mkdir -p "$units"
unit --quota=2
says 'write .*quorate-gate.conf' up prod/agent-n1 --dry-run
[ "$(find staged -type f | wc -l)" = 1 ]
up prod/agent-n1
says 'nothing has changed' up prod/agent-n1

# A changed unit needs no further step, unless the agent has to follow its user.
# shellcheck disable=SC2016 # The variable is systemd's.
unit '--quota=8 ${ONE}/%p'
[ "$(runs)" = '--quota=8 a b/kv' ]
says 'nothing has changed' up
unit --quota=8 other
up
grep -qx User=other "$units/quorate-agent.service.d/member.conf"
grep -q '"other"' staged/etc/polkit-1/rules.d/*
unit '--quota=%z'
refused 'does not know %z' quorate gate --config "$agent/agent.toml" --unit kv.service
unit --quota=8
up

# A downgrade to a gate without `--unit` gets a copy of the command, and a reinstallation does not.
prerm() { DPKG_ROOT=$DESTDIR sh "$ROOT/deploy/debian/prerm" upgrade "$1"; }
mkdir -p staged/usr/bin
ln -s "$(command -v quorate)" staged/usr/bin
cp "$gate" gate.before
prerm 0.2.0-1
cmp "$gate" gate.before
says 'a copy of its command' prerm 0.1.3-1
grep -qx 'ExecStart=/usr/bin/quorate gate --config /etc/quorate/agent/agent.toml -- /bin/echo --quota=8' "$gate"
up
cmp "$gate" gate.before
rm "$gate.old"
# A gate that its owner has written is only named.
printf '[Service]\nExecStart=/usr/bin/quorate gate --unit own.service\n' > "$units/own.service"
refused 'own.service' prerm 0.1.3-1
rm "$units/own.service"
up
rm "$gate.old"

# An unedited copy just goes.
older_gate --quota=8
up
test ! -e "$kept"
grep -q -e '-- /bin/echo --quota=8' "$gate.old"
[ "$(stat -c %a "$gate.old")" = 600 ]
# If the unit is newer, only the owner knows what is meant. No command is shown.
older_gate '--quota=2 --own'
touch -d '1 hour ago' "$gate"
refused 'the command that you want into both' up
if { up 2>&1 || true; } | grep -e --quota -e --own; then exit 1; fi
# An edited copy stays in effect, as does any other line.
echo LimitNOFILE=9 >> "$gate"
# Lines of a closed file never become readable. The gate of another user than root could not read them.
chmod 600 "$gate"
refused 'closed to other users' up
test ! -e "$kept"
cp -a staged watched
touch watched/etc/quorate/agent/watching
DESTDIR=$PWD/watched up watched/etc/quorate/agent
[ "$(stat -c %a "watched/${kept#staged/}")" = 600 ]
chmod o+r "$gate"
says 'now in .*quorate-flags.conf' up
[ "$(runs)" = '--quota=2 --own' ]
grep -qx LimitNOFILE=9 "$kept"
if grep -e /bin/echo -e LimitNOFILE "$gate"; then exit 1; fi
says 'nothing has changed' up

# A gate in ExecStart= stays beside one in ExecCondition=.
printf '[Service]\nExecCondition=/usr/bin/quorate gate\n' > "$units/kv.service.d/condition.conf"
up
grep -q -e '--unit kv.service --$' "$gate"
rm "$units/kv.service.d/condition.conf"
up

# Settings that were edited in place stay, whether their source is only copied again or has changed.
echo '# Mine.' >> "$agent/etcd.toml"
touch -d '1 hour' prod/agent-n1/etcd.toml
says 'nothing has changed' up prod/agent-n1
echo '# Theirs.' >> prod/agent-n1/etcd.toml
says 'etcd.toml differs' up prod/agent-n1
grep -qx '# Mine.' "$agent/etcd.toml"
cp "$agent/etcd.toml" prod/agent-n1

# The folder's owner cannot make root read or write through a link, or choose another unit.
echo secret > other
ln -s "$PWD/other" "$agent/agent.toml.new"
echo '# A remark.' >> prod/agent-n1/agent.toml
says 'write .*agent.toml' up prod/agent-n1
[ "$(cat other)" = secret ]
mv "$agent/etcd.toml" etcd.toml
ln -s "$PWD/etcd.toml" "$agent"
refused 'is a link' up
sed 's/kv.service/ssh.service/' etcd.toml > new.toml
mv new.toml "$agent/etcd.toml"
refused 'was installed for kv.service' up
mv etcd.toml "$agent"

# A renewed certificate stays, and a lost store is not created again.
echo renewed > "$agent/tls.pem"
touch prod/agent-n1/tls.pem
says 'nothing has changed' up prod/agent-n1
mv staged/var/lib/quorate-agent/data lost
refused 'never created again' up prod/agent-n1

# A store that was made in the installed folder moves whole, also after a crash behind its link.
cp -a prod/coordinator-1 staged/etc/quorate/coordinator
up staged/etc/quorate/coordinator
mv staged/var/lib/quorate/data{,.new}
up staged/etc/quorate/coordinator
test -L staged/etc/quorate/coordinator/data
diff -r prod/coordinator-1/data staged/var/lib/quorate/data
echo passed
