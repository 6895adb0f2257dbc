# shellcheck shell=bash
# `quorate data` on a folder of files, with no daemon running.

refused 'together with --s3-credentials' init_etcd --backup-store s3://b
init --members "$(members)"
data() { quorate data "$@" --config "$(config 1)"; }
refused 'names no store' data list

mkdir -p files/deep store
echo 7 > files/height
echo text > 'files/deep/a "name" with spaces'
echo noise > files/server.log
cat >> "$(config 1)" << END

[adapter.data]
directory = "$PWD/files"
store = "$PWD/store"
exclude = ["*.log"]
position = ["cat", "$PWD/files/height"]
check = ["sh", "-c", 'cd "\$QUORATE_DIR" && grep -q text deep/* && test ! -e server.log']
END
says 'no backups in' data list

cp -r "$ROOT/tests/fixtures/member-backup/kv" store/
FROZEN=sha256:$(basename store/kv/*.json .json)
# Its record does not say that anything has checked its contents.
says "$FROZEN n1 .* position 7 7 bytes NOT VERIFIED .*unverified=yes" data list
says '3 entries match the digest; the check command passed' data verify "$FROZEN"
says "$FROZEN n1 .* position 7 7 bytes verified" data list

says "$FROZEN n1 .* names no deployment .*backup=$FROZEN .*check that no other one" data list

# The frozen store of version 2 is another deployment's, so it is listed apart and never suggested.
cp -r "$ROOT/tests/fixtures/member-backup-2/kv" store/
HELD=sha256:$(basename store/kv/*.held .held)
says "other-deployment=yes .*$HELD n1 .* position 7 7 bytes NOT VERIFIED writer held example.org/frozen/1-" data list
holds "(.otherDeployments | map(.sequence)) == [\"2\", \"1\"] and .suggested == \"$FROZEN\" and .problems == []" \
    data list --config "$(config 1)"
cp -r "$ROOT/tests/fixtures/member-backup-checked-1/kv" store/
says "$HELD n1 .* position 7 7 bytes verified" data list
says '3 entries match the digest' data verify "$HELD"
says 'no backup of n1 is held' data release

echo 8 > files/height
back_up 1
says "\"digest\": \"$BACKUP\".*\"position\": \"8\".*\"digest\": \"$FROZEN\"" data list -o json

for archive in store/kv/*.tar.zst; do truncate -s -1 "$archive"; done
refused 'the backup is damaged: its archive has' data verify
says "$BACKUP n1 [^:]*(:[0-9][^:]*)* NOT VERIFIED" data list

echo other > files/deep/*
refused 'stored but not verified: the check command sh ended with' data backup
ln -s /etc files/link
refused 'neither a file nor a folder.* link to /etc' data backup

# An excluded link may hide the data, so it needs a setting of its own.
echo text > files/deep/*
sed -i 's/^exclude = .*/exclude = ["*.log", "link"]/' "$(config 1)"
refused 'link to /etc.* exclude_links' data backup
echo 'exclude_links = ["link"]' >> "$(config 1)"
back_up 1

# Without a check, a backup is stored and read back, and nothing calls it verified.
cp "$(config 1)" checking.toml
sed -i '/^check = /d' "$(config 1)"
says 'NOT VERIFIED' data backup
refused 'set .check. in' data verify
holds '.backups[0].verified == false' data list --config "$(config 1)"
cp checking.toml "$(config 1)"

# A store that has vanished, as with its volume, is not created again until the operator says so.
mv store volume
mkdir store
refused 'has vanished; mount its volume' data backup
refused 'has vanished' data list
[ -z "$(ls -A store)" ]
eval "$(grep -o 'install -D [^`]*' said)"
back_up 1
sed -i "s|^store = .*|store = \"$PWD/missing/store\"|" "$(config 1)"
refused 'missing does not exist; mount its volume' data backup
[ ! -e missing ]

# S3 without its credentials file is refused before any connection.
sed -i "s|^store = .*|store = \"s3://b\"\ns3 = { credentials_file = \"none\", endpoint = \"http://127.0.0.1:$PORT\" }|" "$(config 1)"
refused 'credentials_file .*none: No such file' data list
echo passed
