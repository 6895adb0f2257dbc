//! Two restores of a backup that lacks a rejoin and a revocation, beside an etcd that keeps serving.

use quorate_tests::{manual, ports};

/// n2 and n3 are declared dead, and the backup is taken. Then n2 rejoins, and a key is revoked.
const PAST: &str = r#"
export QUORATE_CONFIG=prod/config.toml
CONFIRM=--confirm=example.org/prod
KEYS="--key prod/operators/ana/key.pem --key prod/operators/ben/key.pem"
quorate charter show --file prod/charter.leaf --text |
  sed -E '/^(max-age|rule \* grace|class \* irreversible) /s/ 60000( |$)/ 12000\1/' > short.note
for who in ana ben chen; do
  quorate sign short.note --key prod/operators/$who/key.pem
done
for leaf in prod/charter.leaf prod/*/charter.leaf; do cp short.note $leaf; done
coordinator() {
  quorate coordinator run --config prod/coordinator-$1/coordinator.toml 2>> c$1.log &
  echo $! > c$1.pid
}
agent() {
  quorate agent run --config prod/agent-n$1/agent.toml 2>> a$1.log &
  echo $! > a$1.pid
}
member() { cut -d ' ' -f 1 prod/agent-n$1/data/member.pid; }
put() { etcdctl --endpoints 127.0.0.1:$((MEMBERS + 2 * $1)) --command-timeout 60s put $2 "value of $2"; }
refused() { if "$@"; then echo "not refused: $*"; exit 1; fi; }
decide() {
  quorate proposal create "$@" --reason test --approve --confirm=kv --expect-answering 1 > opened
  quorate vote approve $(awk '/^proposal/ {print $2; exit}' opened) --context ben --confirm=kv --wait
}
restore() {
  for pid in c?.pid; do kill -9 $(cat $pid); wait $(cat $pid) || true; rm $pid; done
  rm -rf prod/coordinator-?/data
  quorate recover collect --backup early.backup --config prod/coordinator-1/coordinator.toml --out $1.collection
  quorate recover plan $1.collection --out $1.plan $2
  for who in ana ben; do quorate sign $1.plan --context $who $CONFIRM $3; done
  quorate recover apply $1.plan --config prod/coordinator-1/coordinator.toml
  coordinator 1
  quorate recover verify $1.plan --wait
}
is_open() { quorate status > status.txt && grep -q "have verified: n1, n2" status.txt; }
for n in 1 2 3; do coordinator $n; agent $n; done
for n in 1 2 3; do
  until quorate gate --config prod/agent-n$n/agent.toml; do sleep 1; done
  quorate agent start-member --config prod/agent-n$n/agent.toml
done
until put 1 before; do sleep 1; done
sleep 6
kill -9 $(cat a2.pid a3.pid) $(member 2) $(member 3)
sleep 8
decide declare-dead --survivor n1 --dead n2=attest:powered-off --dead n3=attest:powered-off
quorate backup create early.backup --config prod/coordinator-1/coordinator.toml
rm -r prod/agent-n2/member
agent 2
sleep 8
decide rejoin member:n2
put 2 rejoined
sed -i '/^\[operator.chen\]/,/^$/d' prod/quorate.toml
quorate apply prod $KEYS $CONFIRM
sleep 5
N2=$(member 2)
"#;

/// The plan hears no agent, so both return with differences. One of them also gets a new journal.
const REOPENED: &str = r#"
restore first "--ignore-agent n1 --ignore-agent n2" ""
until is_open; do sleep 1; done
kill $(cat a2.pid); wait $(cat a2.pid) || true
quorate agent enrol n2 --new-journal prod/agent-n2/agent.toml --replace --reason restored
agent 2
sleep 10
until is_open; do sleep 1; done
put 2 unsettled
cat status.txt
quorate recover verify first.plan
refused quorate doctor
for n in 1 2; do refused quorate gate --config prod/agent-n$n/agent.toml; done
"#;

/// The second restore hears the agents, so its plan settles everything.
const SETTLED: &str = r#"
for n in 1 2; do until quorate gate --config prod/agent-n$n/agent.toml; do sleep 1; done; done
while quorate status | grep "Open settlement"; do sleep 1; done
restore second "" --survivor-destroyed
until quorate recover verify > verified && grep 'following *n1, n2' verified; do sleep 1; done
for n in 1 2; do until quorate gate --config prod/agent-n$n/agent.toml; do sleep 1; done; done
quorate status > status.txt
refused grep "Open settlement" status.txt
quorate charter show --text > charter.txt
refused grep operator/chen charter.txt
put 2 settled
[ $N2 = $(member 2) ]
for key in before rejoined unsettled settled; do
  etcdctl --endpoints 127.0.0.1:$((MEMBERS + 2)) get $key | grep "value of $key"
done
quorate log export > log.txt
quorate log verify log.txt --replay --charter prod/charter.leaf
"#;

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_restore_keeps_a_rejoined_member_running_and_a_revoked_key_out() {
    let (first, members) = (ports::block(9), ports::block(8));
    let addresses = [1, 2, 3].map(|n| format!("n{n}=127.0.0.1:{}", members + 2 * n)).join(",");
    let init = format!(
        "MEMBERS={members}\nquorate init prod --network example.org/prod --cluster kv \
         --adapter etcd --port {first} --members {addresses}"
    );
    let page = manual::commands(&manual::page("how-to/back-up-and-restore.md"));
    let settle = page.into_iter().filter(|command| command.starts_with("quorate recover settle"));
    let mut script = vec![init, PAST.to_owned(), REOPENED.to_owned()];
    script.extend(settle);
    script.push(SETTLED.to_owned());
    script.push("kill $(jobs -p) $(cut -d ' ' -f 1 prod/agent-n[12]/data/member.pid)".to_owned());
    let said = manual::transcript(&manual::run(&script));
    let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected = [
        "unknown: agent n1: it is ignored",
        "starts only by a permit. Next: quorate recover settle",
        "it has verified changes that the restored log lacks",
        "operators run `quorate recover settle`",
        "life:kv/n2 takes the later value in the log: dead by decision 1 later, says n1, n2: readmitted",
        "new origin example.org/prod/3-",
        "The plan sets operator:chen: none",
    ];
    manual::assert_has(&said, &expected);
}
