# shellcheck shell=bash
# Every member passes its probe, but none can be read. Nothing says that the cluster serves.

describe << END
arguments = ["--single-member"]
END
sed -i "s|^running = \"|&test ! -e $PWD/broken \&\& |" store.toml
found
eventually exits 0 quorate status --check

touch broken
eventually exits 11 quorate status --check
eventually says 'n1, n2 and n3 answer, but cannot be read' quorate status
exits 7 quorate declare-dead kv
has 'is not known to serve'
has 'quorate agent hold'

rm broken
eventually exits 0 quorate status --check
echo passed
