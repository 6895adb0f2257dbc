# shellcheck shell=bash
# Mistakes in a system file and in the flags of `init`.

describe <<< 'arguments = ["--single-member"]'
sed 's/^running/runing/' store.toml > wrong.toml
exits 2 init --system wrong.toml --members "$(members)"
has 'wrong.toml, line 7: .read. runing: .* did you mean running\?'
exits 2 init --system galera.tom --members "$(members)"
has 'one of consul, galera, mongodb'
exits 2 init --system store.toml --members n1,n2,n3
has 'the port of n1 is unknown'
exits 2 init --system store.toml --members "$(members)" --backup-store "$PWD/backups"
has 'has no snapshot command'
{ cat store.toml; printf '[values.n1]\nid = 1\n'; } > wrong.toml
exits 2 init --system wrong.toml --members "$(members)"
has 'n2 has no value for .id.'
test ! -e prod

# A mistake that earlier releases accepted is a warning.
# shellcheck disable=SC2016 # This is the mistake.
sed 's/store state {data}/store state ${data}/' store.toml > odd.toml
says 'odd.toml, line 7: .read. running: .* write .data. without' init --system odd.toml --members "$(members)"
quorate doctor --agent-config "$(config 1)" > said || true
has 'a shell variable that nothing sets'
cp prod/reader/ca.pem n1-ca.pem
rm -r prod

# The built-in probe gets the file's CA.
sed "s|^probe = .*|probe = 'https://{address}/'\nprobe_tls.ca = '$PWD/{member}-ca.pem'|" store.toml > tls.toml
init --system tls.toml --members "$(members)"
says 'valid for' quorate agent run --check --config "$(config 1)"
refused n2-ca.pem quorate agent run --check --config "$(config 2)"
rm -r prod

# A program in this folder does not hide the shipped file, and an IPv6 address takes the file's port.
cp listen consul
init --system consul --members 'n1=[::1],n2=127.0.0.2,n3=127.0.0.3'
grep -E '"n1" = "\[::1\]:[0-9]+"' "$(config 1)"
rm -r prod consul

# The file is saved as on Windows, and then damaged in an agent's folder.
# shellcheck disable=SC2016 # The agent's shell expands it.
{ printf '\xef\xbb\xbf'; echo 'snapshot = "cp {data}/log $QUORATE_DIR"'; cat store.toml; } | sed 's/$/\r/' > saved.toml
init --system saved.toml --members "$(members)" --backup-store "$PWD/backups"
says 'valid for' quorate agent run --check --config "$(config 1)"
sed -i 's/store ping {host}/store ping {hots}/' prod/agent-n1/system-file.toml
refused 'system-file.toml, line 4: probe: .hots. is not a placeholder; did you mean .host.\?' \
    quorate agent run --check --config "$(config 1)"
rm -r prod

says 'there is no adapter galera.*--system galera' init --adapter galera --members "$(members)"
says 'there is no adapter galera' quorate agent run --check --config "$(config 1)"
quorate doctor --agent-config "$(config 1)" > said || true
has 'there is no adapter galera'
echo passed
