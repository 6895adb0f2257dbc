# shellcheck shell=bash
# A stopped member holds the data of another cluster. `status` advises no start, and its rejoin states a loss.

describe << END
arguments = ["--single-member"]
END
# The first line of the log names the history.
sed -i -e "s|^running = .*[^\"]|& \&\& sed -n '1s/^/history=/p' {data}/log|" \
    -e '/^stopped_position/a stopped_history = "head -n 1 {data}/log"' store.toml
found
put 1 one

hold 3
printf '%s\n' other write > "$(data 3)/log"
eventually says 'disk of n3 has not been read.*rejoin member:n3 .*--dry-run' quorate status
quorate proposal create rejoin member:n3 --reason test --dry-run || true
eventually says 'n3 holds the data of another cluster, so do not start it' quorate status
holds 'all(.recovery[].next[]; .action != "start-member")' status
eventually refused 'give --accept-loss unrelated' quorate proposal create rejoin member:n3 --reason test
eventually opens rejoin member:n3 --accept-loss unrelated
# A voter sees the loss before the confirmation.
shows_loss() {
    exits 6 quorate vote approve "$ID" --context chen &&
        has 'n3 was last read at position 2, in a history .*data loss unrelated: n3 holds data'
}
eventually shows_loss
decide
eventually recorded 3 'data loss unrelated'
[ "$(log_of 3)" = 'founded one' ]

hold 2
rejoin 2
decide
eventually recorded 2 'data loss 0'
echo passed
