//! The guided recovery of shared hosts: one plan for the coordinators and for the declaration.

use quorate_tests::manual;
use quorate_tests::ports;

/// Three hosts with short timers and no automation. n1 misses five writes, then two hosts are lost.
const LOSS: &str = r#"
export QUORATE_CONFIG=prod/config.toml
quorate charter show --file prod/charter.leaf --text |
  sed -E '/^(max-age|rule \* grace|class \* irreversible) /s/ 60000( |$)/ 8000\1/' > short.note
for who in ana ben chen; do
  quorate charter sign --key prod/operators/$who/key.pem short.note > signed.note
  mv signed.note short.note
done
for leaf in prod/charter.leaf prod/*/charter.leaf; do cp short.note $leaf; done
boot() {
  for role in coordinator agent; do
    quorate $role run --config host$1/$role/$role.toml 2>> $role$1.log &
    echo $! > host$1/$role.pid
  done
}
for n in 1 2 3; do
  mkdir host$n
  cp -a prod/coordinator-$n host$n/coordinator
  cp -a prod/agent-n$n host$n/agent
  sed -i '1i automation = "off"' host$n/agent/agent.toml
  boot $n
done
for n in 1 2 3; do quorate agent start-member --config host$n/agent/agent.toml; done
put() { etcdctl --endpoints 127.0.0.1:$((MEMBERS + 2 * $1)) --command-timeout 60s put $2 "value of $2"; }
shows() { [ "$(quorate status -o json | grep -c "\"position\": \"$1\"")" -ge $2 ]; }
until etcdctl --endpoints 127.0.0.1:$((MEMBERS + 2)) get before; do sleep 1; done
put 1 before
until shows 2 3; do sleep 1; done
kill -9 $(cut -d ' ' -f 1 host1/agent/data/member.pid)
until etcdctl --endpoints 127.0.0.1:$((MEMBERS + 4)) get before; do sleep 1; done
for key in 1 2 3 4 5; do put 2 missed-$key; done
until shows 7 2; do sleep 1; done
sleep 3
kill -9 $(cut -d ' ' -f 1 host[23]/*.pid host[23]/agent/data/member.pid)
until test -e host1/coordinator/data/positions; do sleep 1; done
kill -9 $(cat host1/*.pid)
boot 1
refused() { if "$@"; then echo "not refused: $*"; exit 1; fi; }
"#;

/// The old hosts return with their disks, and the last command is repeated.
const RETURN: &str = r#"
put 1 after
etcdctl --endpoints 127.0.0.1:$((MEMBERS + 2)) get before
boot 2
boot 3
for n in 2 3; do
  until grep -qs 'state retired' host$n/coordinator/data/host.state; do sleep 1; done
  refused quorate agent start-member --config host$n/agent/agent.toml
done
quorate recover verify recovery.plan --wait
quorate log export > log.txt
quorate log verify log.txt --charter prod/charter.leaf
"#;

/// Adds what an installed host and a terminal would supply, and tries the wrong turns on the way.
fn typed(command: &str) -> String {
    let confirm = "--confirm=example.org/prod";
    match command.split(' ').nth(2).unwrap_or_default() {
        "collect" | "apply" => format!("{command} --config host1/coordinator/coordinator.toml"),
        "plan" => {
            format!("refused {command} --accept-loss 4\nrefused {command}\n{command} {confirm}")
        }
        "sign" => format!("{command} {confirm}"),
        "verify" => format!("refused {command} --context ben\n{command}"),
        _ => format!("refused {command}"),
    }
}

#[test]
#[ignore = "over a minute; needs etcd and etcdctl"]
fn the_how_to_recovers_a_rebooted_survivor_that_lags() {
    let (first, members) = (ports::block(9), ports::block(8));
    let addresses = [1, 2, 3].map(|n| format!("n{n}=127.0.0.1:{}", members + 2 * n)).join(",");
    let init = format!(
        "MEMBERS={members}\nquorate init prod --network example.org/prod --cluster kv \
         --adapter etcd --shared-hosts --port {first} --members {addresses}"
    );
    let page = manual::commands(&manual::page("how-to/recover-shared-hosts.md"));
    assert_eq!(page.len(), 6);
    let mut script = vec![init, LOSS.to_owned()];
    script.extend(page.iter().map(|command| typed(command)));
    script.push(RETURN.to_owned());
    script.push("kill $(jobs -p) $(cut -d ' ' -f 1 host?/agent/data/member.pid)".to_owned());
    let said = manual::transcript(&manual::run(&script));
    for expected in [
        "run `quorate recover collect --out survivor.collection`",
        "  quorate recover plan survivor.collection --out recovery.plan --sign\n",
        "  quorate recover sign recovery.plan\n",
        "  quorate recover apply recovery.plan\n",
        "  quorate recover verify recovery.plan --wait\n",
        "the data loss would be 5, and the plan accepts 4",
        "the survivor is 5 revisions or blocks behind",
        "only ana, who made the plan, can open its declaration",
        "effective, accepted data loss: 5",
        "value of before\n",
        "1 decision",
    ] {
        assert!(said.contains(expected), "{expected} is missing in:\n{said}");
    }
}
