# shellcheck shell=bash
# Installs a watching agent into a staging directory, and then arms and disarms it.

units=staged/etc/systemd/system
rights=$units/quorate-agent.service.d/member.conf
installer() { DESTDIR=$PWD/staged "$ROOT/deploy/systemd/install" "$@"; }
agent=staged/etc/quorate/agent
# Changes the mode files as `quorate system arm` and `disarm` do, and lets the installation follow.
become() {
    rm -f "$agent"/{watching,arming}
    local mode
    for mode; do touch "$agent/$mode"; done
    DESTDIR=$PWD/staged quorate up "$agent"
}
only_watches() {
    grep -qxF "ReadOnlyPaths=$expected" "$rights"
    if grep -r '^ReadWritePaths' "${rights%/*}"; then exit 1; fi
    [ -z "$(find staged -name quorate-gate.conf -o -name '*.rules')" ]
}

while IFS='|' read -r kind unit written expected; do
    rm -rf staged folder
    mkdir -p "$units" folder
    printf '[Service]\nUser=etcd\nExecStart=/usr/bin/member\n' > "$units/$unit"
    printf '[gate]\ndirectory = %s\n[adapter.systemd]\nunit = "%s"\n' "$written" "$unit" > folder/agent.toml
    touch folder/watching
    installer "$kind" folder
    only_watches
    for _ in 1 2; do
        become
        [ "$(grep -F "$expected" "$rights")" = "ReadWritePaths=$expected" ]
        grep -qx 'ExecStart=/usr/bin/quorate gate --config [^ ]* --unit '"$unit --" "$units/$unit.d/quorate-gate.conf"
        grep -q "\"$unit\"" staged/etc/polkit-1/rules.d/*
    done
    # Only the mode files say that `quorate system disarm` has done its checks.
    become watching arming
    test -e "$units/$unit.d/quorate-gate.conf"
    become arming
    refused 'run .quorate system disarm' installer disarm /etc/quorate/agent
    test -e "$units/$unit.d/quorate-gate.conf"
    for _ in 1 2; do
        become watching
        only_watches
    done
done << 'END'
etcd|etcd.service|"/srv/ana's data" # the "data"|"-/srv/ana's data"
unit|store.service|'/srv/"100%"'|"-/srv/\"100%%\""
unit|store.service|"/srv/a\\b\"'"|"-/srv/a\\b\"'"
unit|store.service|'''/srv/"a"''''|"-/srv/\"a\"'"
END

# The agent may write to a folder for backups in every mode, and a bucket needs no right.
for store in s3://backups/kv /srv/backups; do
    rm -rf staged
    mkdir -p "$units"
    printf '[Service]\nUser=etcd\nExecStart=/usr/bin/member\n' > "$units/store.service"
    printf '[gate]\ndirectory = "/srv/a"\n[adapter.systemd]\nunit = "store.service"\n[adapter.data]\nstore = "%s"\n' "$store" > folder/agent.toml
    installer unit folder
    for mode in watching '' watching; do
        become ${mode:+"$mode"}
        case $store in
            /*) [ "$(grep backups "$rights")" = 'ReadWritePaths="-/srv/backups"' ] ;;
            *) if grep backups "$rights"; then exit 1; fi ;;
        esac
    done
    grep -qxF 'ReadOnlyPaths="-/srv/a"' "$rights"
done

# Debian's PostgreSQL also gets a guard against pg_ctlcluster, which keeps the administrator's options.
unit=postgresql@15-main.service
options=staged/etc/postgresql/15/main/pg_ctl.conf
rm -r staged
mkdir -p "$units" "${options%/*}"
printf '[Service]\nExecStart=-/usr/bin/pg_ctlcluster --skip-systemctl-redirect %%i start\n' > "$units/postgresql@.service"
echo "pg_ctl_options = '-t 90' # a remark" | tee before > "$options"
printf '[gate]\ndirectory = "/srv/a"\n[adapter.systemd]\nunit = "%s"\n' "$unit" > folder/agent.toml
installer unit folder
for _ in 1 2; do
    become
    [ "$(cut -d "'" -f 2 "$options" | xargs)" = '-t 90 -t 90 -p /etc/postgresql-common/quorate-postgres' ]
    grep -q 'quorate.gate=passed' "$units/$unit.d/quorate-gate.conf"
    test -x staged/etc/postgresql-common/quorate-postgres
done
become watching
cmp before "$options"
test ! -e staged/etc/postgresql-common/quorate-postgres
echo passed
