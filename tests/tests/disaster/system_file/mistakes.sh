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
test ! -e prod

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
