# shellcheck shell=bash
# The steps that build a mirror. Each runs as root in the mirror's namespaces, except `run`, which creates them.
# Below BASE, `member` is the writable root, and `agent` shows the same files with the agent's read-only mounts.
set -euo pipefail
umask 022
root=$BASE/member
mount() { command mount --no-mtab --internal-only "$@"; }

# Runs the first process $2, and deletes the folder $1 of the copies after it, even if the drill was killed.
run() {
    rm -rf -- "$1"
    mkdir -m 700 -- "$1"
    unshare --mount --propagation private --net --ipc --uts --pid --fork --kill-child sh -c "$2" || true
    rm -rf -- "$1"
}

begin() {
    mount -t tmpfs -o mode=0700,size=25%,nosuid,nodev mirror "$BASE"
    mkdir "$BASE"/{agent,copies,member}
    # The agent's user owns the parent, and could have replaced the folder.
    mount --bind "$1" "$BASE/copies"
    [[ -O $BASE/copies && -z $(ls -A "$BASE/copies") ]]
    ip link set lo up
}

# Copies these directories, and prints `changing` if they were written during every attempt.
copy() {
    local needed free errors status=0
    needed=$({ du -smc -- "$@" 2> /dev/null || true; } | tail -n 1 | cut -f 1)
    # The real member may share the volume, and must not run out of space.
    needed=$((needed * 5 / 4 + 256))
    free=$(($(df -m --output=avail "$BASE/copies" | tail -n 1)))
    if ((needed > free)); then
        echo "a copy needs $needed MiB and $free are free; make room on the volume of the copy" >&2
        exit 1
    fi
    for _ in 1 2 3; do
        rm -rf "$BASE/copies/data"
        mkdir "$BASE/copies/data"
        # File times are coarser than the clock.
        touch "$BASE/began" && sleep 0.1
        status=0
        errors=$(cp -a --parents --reflink=auto -- "$@" "$BASE/copies/data" 2>&1) || status=$?
        if [[ $status == 0 && -z $(find "$@" -cnewer "$BASE/began" -print -quit 2>&1) ]]; then return; fi
        ((SECONDS < 10)) || break
    done
    echo "$errors" >&2
    echo changing
    return "$status"
}

show_copy() { mount --bind -o nosuid,nodev "$BASE/copies/data$1" "$root$1"; }

# Shows the real mount $1. A bind mount would not do, because sockets and FIFOs stay connected through one.
show() {
    local layer
    layer=$(mktemp -d "$BASE/layer.XXXXXX")
    if [ -d "$1" ]; then
        mkdir "$layer"/{upper,work}
        chown --reference="$1" "$layer/upper"
        chmod --reference="$1" "$layer/upper"
        # The link spares the escaping of a path within mount options.
        ln -s "$1" "$layer/lower"
        mount -t overlay -o "nosuid,nodev,lowerdir=$layer/lower,upperdir=$layer/upper,workdir=$layer/work" overlay "$root$1"
    else
        [ -f "$1" ]
        cp -p -- "$1" "$layer/file"
        mount --bind "$layer/file" "$root$1"
    fi
}

# Adds the kernel's file systems, the file $1 and the devices in the remaining arguments. Then creates the agent's root.
finish() {
    local device
    mount -t proc -o ro,nosuid,nodev,noexec proc "$root/proc"
    mount -t sysfs -o ro,nosuid,nodev,noexec sysfs "$root/sys"
    mount -t tmpfs -o mode=0755,size=25%,nosuid,nodev dev "$root/dev"
    mkdir -m 1777 "$root/dev/shm"
    touch "$root$1"
    for device in "${@:2}"; do
        touch "$root$device"
        mount --bind -o ro "$device" "$root$device"
    done
    ln -s /proc/self/fd "$root/dev/fd"
    ln -s fd/0 "$root/dev/stdin"
    ln -s fd/1 "$root/dev/stdout"
    ln -s fd/2 "$root/dev/stderr"
    mount --rbind "$root" "$BASE/agent"
}

protect() { mount -o remount,bind,ro,nosuid,nodev "$BASE/agent$1"; }

# These two change the root first, so that no link leads to a real file.
add_hosts() { printf '\n%s' "$@" '' | chroot "$root" tee -a /etc/hosts; }
add_directory() { chroot "$root" install -d -o "$2" -g "$3" -- "$1"; }

# Creates an interface that leads nowhere for each line of `ip -brief address` in $1.
add_interfaces() {
    local name addresses address
    while read -r name _ addresses; do
        name=${name%@*}
        [ -n "$addresses" ] || continue
        [ "$name" = lo ] || ip link add name "$name" up type bridge
        for address in $addresses; do
            case $address in
                *:*/*) ip address replace "$address" dev "$name" nodad ;;
                */*) ip address replace "$address" dev "$name" ;;
            esac
        done
        # Some servers choose their address by the default route.
        [ "$name" = lo ] || ip route append default dev "$name"
    done <<< "$1"
}

# Prints what was added to log files, which end with the mirror.
new_logs() {
    local file size
    find "$BASE"/layer.*/upper -type f \( -name '*.log' -o -name '*.err' -o -name '*.out' \) -print0 |
        while IFS= read -rd '' file; do
            size=$(stat -c %s "${file/\/upper\//\/lower\/}") || size=0
            tail -c "+$((size + 1))" "$file" | tail -n 1000 | grep -I . || true
        done
}

"$@"
