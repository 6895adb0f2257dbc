# shellcheck shell=bash
# Real etcd, with one configuration file for each member. `common.sh` describes these functions.

set_up() {
    local n all
    all="n1=http://$(at 21),n2=http://$(at 23),n3=http://$(at 25)"
    for n in 1 2 3; do
        cat > "members/n$n.yaml" << END
name: n$n
data-dir: $PWD/members/n$n
listen-client-urls: http://$(address "$n")
advertise-client-urls: http://$(address "$n")
listen-peer-urls: http://$(at $((19 + 2 * n)))
initial-advertise-peer-urls: http://$(at $((19 + 2 * n)))
initial-cluster: $all
election-timeout: 3000
END
    done
}

serve() { exec etcd --config-file "$PWD/members/n$1.yaml"; }

serve_alone() {
    echo 'force-new-cluster: true' >> "members/n$1.yaml"
    serve "$1"
}

init_system() { init_etcd --command "etcd --config-file $PWD/members/{member}.yaml" --data-dir "$PWD/members/{member}" "$@"; }
write_once() { etcd_at "$1" put load value; }
