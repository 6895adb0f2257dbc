//! The guided recovery of shared hosts: one plan for the coordinators and for the declaration.

use std::path::Path;

use quorate_coordinator::storage::positions;
use quorate_ops::incarnation::{self, Declare, IncarnationPlan};
use quorate_tests::{binary, manual, ports};
use serde_json::{Value, json};

/// Three hosts with short timers and no automation. n1 misses five writes, then two hosts are lost.
const LOSS: &str = r#"
export QUORATE_CONFIG=prod/config.toml
quorate charter show --file prod/charter.leaf --text |
  sed -E '/^(max-age|rule \* grace|class \* irreversible) /s/ 60000( |$)/ 8000\1/' > short.note
for who in ana ben chen; do
  quorate sign short.note --key prod/operators/$who/key.pem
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
until grep -qs '^position 7' host1/coordinator/data/readings; do sleep 1; done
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
    match command.split(' ').skip(1).find(|word| *word != "recover").unwrap_or_default() {
        "collect" | "apply" => format!("{command} --config host1/coordinator/coordinator.toml"),
        "plan" => {
            format!("refused {command} --accept-loss 4\nrefused {command}\n{command} {confirm}")
        }
        "sign" => format!("{command} {confirm}"),
        // A lone coordinator must still hand out preflights after an operator's pause.
        "verify" => format!("refused {command} --context ben\nsleep 10\n{command}"),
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
    let page = manual::page("how-to/declare-a-cluster-dead.md");
    let section = page.split("\n## ").find(|text| text.starts_with("Recover step by step\n"));
    let page = manual::commands(section.expect("the section"));
    assert_eq!(page.len(), 6);
    let mut script = vec![init, LOSS.to_owned()];
    script.extend(page.iter().map(|command| typed(command)));
    script.push(RETURN.to_owned());
    script.push("kill $(jobs -p) $(cut -d ' ' -f 1 host?/agent/data/member.pid)".to_owned());
    let said = manual::transcript(&manual::run(&script));
    let expected = [
        "or `quorate recover collect --out survivor.collection` on a surviving",
        "  quorate recover plan survivor.collection --out recovery.plan --sign\n",
        "  quorate sign recovery.plan\n",
        "  quorate recover apply recovery.plan\n",
        "  quorate recover verify recovery.plan --wait\n",
        "the data loss would be 5+unknown, and the plan accepts 4",
        "What is kept is 5 behind",
        "only ana, who made the plan, can open its declaration",
        "effective, accepted data loss: 5+unknown",
        "data loss of 2.1, by n1: 5+unknown",
        "value of before\n",
        "1 decision",
    ];
    manual::assert_has(&said, &expected);
}

#[test]
fn a_plan_declares_the_member_on_the_surviving_host_and_no_other() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/shared-hosts");
    let ben = || Ok("example.org/prod/operator/ben".parse().unwrap());
    let mut choices = Declare::default();
    let mut stored = IncarnationPlan::read(&fixtures.join("recovery.plan")).unwrap();
    let refusal = incarnation::declare(&mut stored, &choices, "again", ben).unwrap_err();
    assert!(refusal.message.contains("lacks the log"), "{refusal:?}");

    let mut plan =
        incarnation::plan(&[fixtures.join("survivor.collection")], "again", None).unwrap();
    incarnation::declare(&mut plan, &choices, "again", ben).unwrap();
    let review = plan.declarations()[0].review(plan.charter()).unwrap();
    assert_eq!((review.survivor.as_str(), review.approved_by.len()), ("n1", 0));
    assert_eq!((plan.missing_signatures(), plan.needs_signature()), (2, true));

    choices.survivor = "n2".parse().ok();
    let refusal = incarnation::declare(&mut plan, &choices, "again", ben).unwrap_err();
    assert!(refusal.message.contains("says to power off"), "{refusal:?}");
}

#[test]
fn the_frozen_plan_and_positions_open_and_an_edited_declaration_is_refused() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/shared-hosts");
    let saved = positions::read(&fixtures).unwrap();
    assert_eq!(saved.iter().map(|it| it.statement.position).collect::<Vec<_>>(), [2, 2, 2]);

    let place = tempfile::tempdir().unwrap();
    let [key, plan] = ["ana.pem", "plan"].map(|name| place.path().join(name).display().to_string());
    let name = "example.org/prod/operator/ana";
    assert!(
        binary::run(&["key", "generate", "--name", name, "--out", &key], None).status.success()
    );
    let collection = fixtures.join("survivor.collection").display().to_string();
    let frozen = std::fs::read_to_string(fixtures.join("recovery.plan")).unwrap();
    let run = |text: &str, words: &[&str]| {
        std::fs::write(&plan, text).unwrap();
        binary::run(&[words, &["--key", &key, "-o", "json"]].concat(), None)
    };
    // A new plan raises the rules, so it is another plan and must not replace the signed one.
    let refused = run(&frozen, &["recover", "plan", &collection, "--out", &plan]);
    assert!(manual::transcript(&refused).contains("FILE_EXISTS"), "{refused:?}");
    assert_eq!(std::fs::read_to_string(&plan).unwrap(), frozen);

    let again = format!("{plan}.again");
    let replan = |more: &[&str]| {
        let output =
            run(&frozen, &[&["recover", "plan", &collection, "--out", &again], more].concat());
        assert!(output.status.success(), "{}", manual::transcript(&output));
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };

    let view = replan(&["--accept-loss", "9+unknown"]);
    let declaration = &view["declarations"][0];
    assert_eq!(view["missingSignatures"], 2);
    assert_eq!(view["wipeOldHosts"], false);
    assert_eq!(
        (&declaration["survivor"], &declaration["dead"]),
        (&json!("n1"), &json!(["n2", "n3"]))
    );
    assert_eq!(declaration["loss"], "unknown", "the lost members may have taken later writes");
    assert_eq!(declaration["acceptedLoss"], "9+unknown");
    assert_eq!(declaration["approvedBy"], json!([]));
    assert!(view["nextSteps"][0].as_str().unwrap().starts_with("quorate sign "));
    assert_eq!(declaration["warnings"], json!([]));
    let bumped = &replan(&["--param", "bump-revision=1000"])["declarations"][0];
    assert!(bumped["params"].to_string().contains("bump-revision 1000"), "{bumped}");
    assert_eq!(bumped["warnings"], json!([]));
    for (option, cause) in [
        ("--param=bump-revision=0", "give a number from 1 to"),
        ("--param=method=restore", "a plan takes only copy, bump-revision and work-ms"),
        ("--survivor=n2", "which this plan says to power off"),
    ] {
        let output = run(&frozen, &["recover", "plan", &collection, "--out", &plan, option]);
        let said = manual::transcript(&output);
        assert!(output.status.code() == Some(2) && said.contains(cause), "{said}");
    }
    assert_eq!(replan(&["--no-declaration"])["declarations"], json!([]));

    for (old, new, cause) in [
        ("accept-loss 0", "accept-loss 9", "has an invalid approval"),
        ("position 2", "position 9", "has a position that its agent did not sign"),
    ] {
        let output = run(&frozen.replace(old, new), &["sign", &plan]);
        let said = manual::transcript(&output);
        assert!(output.status.code() == Some(3) && said.contains(cause), "{said}");
    }
}
