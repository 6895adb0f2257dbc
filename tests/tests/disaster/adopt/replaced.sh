# shellcheck shell=bash
# A host of a watched cluster is replaced. Nothing would keep its member from starting again.

describe << END
arguments = ["--single-member"]
END
found
set_keys cluster.kv armed=
quorate system disarm "${KEYS[@]}"
replace_n3
says 'former host of n3 .* MUST NOT BOOT' quorate status
attestation=$(grep -om 1 'kv/retired-[0-9a-f]*=attest:off' said)
holds 'any(.findings[]; .check == "former-hosts" and (.message | contains("MUST NOT BOOT")))' doctor
refused 'cannot arm kv: the former host of n3' quorate system arm "${KEYS[@]}"

says 'stops tracking a host of kv/n3' quorate charter set "$attestation" "${KEYS[@]}"
is_forgotten() { says 'only watched' quorate status && ! grep 'MUST NOT BOOT' said; }
eventually is_forgotten
eventually quorate system arm --config host3/agent/agent.toml --no-restart
eventually quorate system arm "${KEYS[@]}"

# The host of a removed member is remembered in the same way.
quorate system disarm "${KEYS[@]}"
drop_tables host.n2
set_keys cluster.kv.members n2=
apply_file
says 'former host of n2 .* MUST NOT BOOT' quorate status
echo passed
