# shellcheck shell=bash
# A FAKE system loses two members whose agents still run. All three operators sign in one shell.

describe << END
before = "test ! -e $PWD/fail"
arguments = ["--single-member"]
END
found
put 1 one
eventually reported 2 3
DECLARE=(quorate declare-dead kv --no-wait --confirm=kv)
for who in ana ben chen; do DECLARE+=(--key "prod/operators/$who/key.pem"); done

hold 3
kill_member 2
needs_hold() { exits 7 "${DECLARE[@]}" && has 'On the host of n2 .*quorate agent hold'; }
eventually needs_hold
hold 2

# A failed declaration ends the run, and the next run goes on.
touch fail
exits 3 "${DECLARE[@]}"
has 'has not taken effect'
rm fail
says 'Cluster kv serves. Still declared dead: n2, n3' "${DECLARE[@]}"
put 1 two

says 'has no dead member' "${DECLARE[@]}"
put 3 three
for n in 1 2 3; do [ "$(log_of "$n")" = 'founded one two three' ]; done
echo passed
