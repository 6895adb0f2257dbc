//! The `exec` adapter: what a program of an operator's says, and what of it counts.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::reading::Role;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{DiskRead, PrepareRefused};
use quorate_node::action::plan::plan_of;
use quorate_node::action::{Adapter, Prepared};
use quorate_node::adapters::ExecAdapter;

use crate::common::adapter::{action_with, configured, order, try_prepare};
use crate::common::program::{exec, quiesce, script};

const SOON: Duration = Duration::from_secs(5);

/// Its word about a peer is an accusation: operators ban, or an adapter that verifies the evidence.
#[test]
fn a_program_can_vote_on_its_kinds_except_bans() {
    let kinds = ["ban-peer".into(), "unban-peer".into(), "quiesce".into()];
    let command = vec!["/bin/true".into()];
    let adapter = ExecAdapter::new(command, &kinds);
    let described = adapter.expect("an adapter").describe();
    assert_eq!(described.kinds, [Kind::BanPeer, Kind::UnbanPeer, Kind::Quiesce]);
    assert_eq!(described.judges, [Kind::UnbanPeer, Kind::Quiesce]);
}

/// Exit 0, "applied", "effective", and nothing done: its own measurements betray it.
#[tokio::test]
async fn a_programs_claim_of_success_counts_only_if_its_witness_confirms_it() {
    let directory = tempfile::tempdir().expect("directory");
    let says = |effect: &str, witness: &str| {
        let body = format!(
            r#"case "$(cat)" in
*'"verify"'*) echo '{{"effect":"{effect}","witness":{witness},"difference":"surely"}}' ;;
*) echo '{{"answer":"applied"}}' ;;
esac"#
        );
        exec(&script(directory.path(), "program", &body))
    };
    for (witness, wanted) in [
        (r#"{"lines":"0"}"#, Effect::Ineffective),
        (r#"{"lines":"0","clock":"17:04","calls":"2"}"#, Effect::Ineffective),
        (r#"{}"#, Effect::Inconclusive),
        (r#"{"clock":"17:04"}"#, Effect::Inconclusive),
        (r#"{"lines":null}"#, Effect::Effective),
        (r#"{"lines":"1"}"#, Effect::Effective),
    ] {
        let adapter = says("effective", witness);
        assert_eq!(adapter.execute(&quiesce(), &order(SOON)).await.answer, Answer::Applied);
        let verdict = adapter.verify(&quiesce(), SOON).await;
        assert_eq!(verdict.effect, wanted, "{witness}: {verdict:?}");
    }
    // A promise that was never made proves nothing.
    let unnamed = Prepared { preconditions: Vec::new(), ..quiesce() };
    let verdict = says("effective", r#"{"lines":"1"}"#).verify(&unnamed, SOON).await;
    assert_eq!(verdict.effect, Effect::Inconclusive, "{verdict:?}");
    let harmful = says("harmful", r#"{"lines":"0"}"#).verify(&quiesce(), SOON).await;
    assert_eq!(harmful.effect, Effect::Harmful, "{harmful:?}");
}

/// After a rollback everything is as it was: that is the effect then.
#[tokio::test]
async fn a_rollback_is_effective_once_the_witness_is_restored() {
    let directory = tempfile::tempdir().expect("directory");
    let isolate = crate::common::prepared(Kind::IsolateMember, "member:n4");
    let mut back = Prepared { witness: quiesce().witness, ..isolate };
    back.preconditions = quiesce().preconditions;
    let proposal = order(SOON).proposal;
    // A declaration's rollback has its own kind, every other one's another.
    let ways = [Kind::UnisolateMember, Kind::DeclareDead];
    let measured = [("0", Effect::Effective), ("1", Effect::Ineffective)];
    for (kind, (lines, wanted)) in ways.iter().flat_map(|kind| measured.map(|one| (*kind, one))) {
        back.action.kind = kind;
        let body = format!(
            r#"cat > /dev/null; echo '{{"effect":"effective","witness":{{"lines":"{lines}"}}}}'"#
        );
        let adapter = exec(&script(directory.path(), "program", &body));
        let verdict = adapter.verify_rollback(&back, &proposal, SOON).await;
        assert_eq!(verdict.effect, wanted, "{verdict:?}");
    }
}

#[tokio::test]
async fn prepare_fails_unless_a_program_names_and_measures_its_expected_change() {
    let directory = tempfile::tempdir().expect("directory");
    for answer in [
        r#"{"witness":{},"changes":[],"preconditions":[]}"#,
        r#"{"witness":{"a":"1"},"preconditions":[{"name":"p","held":true}]}"#,
        r#"{"witness":{"a":"1"},"changes":["b"],"preconditions":[{"name":"p","held":true}]}"#,
    ] {
        let body = format!("cat > /dev/null; echo '{answer}'");
        let adapter = exec(&script(directory.path(), "program", &body));
        let action = crate::common::action(Kind::Quiesce, "service:a");
        let refused = try_prepare(&adapter, &action).await;
        assert!(matches!(refused, Err(PrepareRefused::NoWitness { .. })), "{answer}: {refused:?}");
    }
}

/// It acts, and then says that it refused.
#[tokio::test]
async fn a_programs_refusal_counts_only_if_the_witness_is_unchanged() {
    let directory = tempfile::tempdir().expect("directory");
    let lines = directory.path().join("lines");
    for (acts, wanted) in [("true", Answer::Failed), ("false", Answer::RefusedPrecondition)] {
        fs::write(&lines, "").expect("write");
        let body = format!(
            r#"case "$(cat)" in
*'"verify"'*) echo '{{"effect":"effective","witness":{{"lines":"'$(wc -l < {0})'"}}}}' ;;
*) if {acts}; then echo line >> {0}; fi; echo '{{"answer":"refused-precondition"}}' ;;
esac"#,
            lines.display()
        );
        let adapter = exec(&script(directory.path(), "program", &body));
        let executed = adapter.execute(&quiesce(), &order(SOON)).await;
        assert_eq!(executed.answer, wanted, "{executed:?}");
    }
    let silent = exec(&script(
        directory.path(),
        "program",
        r#"case "$(cat)" in *'"verify"'*) exit 1 ;; esac; echo '{"answer":"refused-stale-fence"}'"#,
    ));
    let executed = silent.execute(&quiesce(), &order(SOON)).await;
    assert_eq!(executed.answer, Answer::Failed, "nobody can tell: {executed:?}");
}

/// A fake program that logs each call and runs the file of that name, if there is one.
fn answering(directory: &Path, settings: &str, answers: &[(&str, &str)]) -> Arc<dyn Adapter> {
    let body =
        r#"call=$(sed 's/.*"call":"\([a-z_]*\)".*/\1/'); echo "$call" >> calls; . "./$call""#;
    let program = script(directory, "program", body);
    for (call, answer) in answers {
        fs::write(directory.join(call), answer).expect("write");
    }
    let table =
        format!("command = [{program:?}]\ndirectory = {directory:?}\nkinds = [\"declare-dead\"]");
    configured(Kind::DeclareDead, &format!("[adapter.exec]\n{table}\n{settings}"))
}

#[tokio::test]
async fn a_program_without_readings_is_asked_only_for_its_position() {
    let directory = tempfile::tempdir().expect("directory");
    let answers = [("position", r#"echo '{"position": 7, "role": "primary"}'"#)];
    let adapter = answering(directory.path(), "position = true", &answers);
    assert!(adapter.roles().reader.is_none());
    assert_eq!(adapter.roles().position(SOON).await, Some(7));
    assert_eq!(fs::read_to_string(directory.path().join("calls")).expect("a log"), "position\n");
}

#[tokio::test]
async fn a_program_reads_the_running_member_and_only_a_stopped_ones_disk() {
    let directory = tempfile::tempdir().expect("directory");
    let running = r#"echo '{"participating": true, "serving": true, "role": "writer", "history": "b",
        "forks": [{"history": "a", "position": 3}], "position": 7, "copies": 2, "problem": null}'"#;
    let answers = [("read", running), ("read_disk", r#"echo '{"position": 9}'"#)];
    let adapter = answering(directory.path(), "readings = true", &answers);
    let reader = adapter.roles().reader.expect("a reader");
    let now = reader.read_running(SOON).await.expect("a reading");
    assert_eq!(
        (now.participating, now.role, now.copies),
        (Some(true), Some(Role::Writer), Some(2))
    );
    assert_eq!(now.forks, ["a 3".parse().expect("a fork")]);
    assert_eq!(adapter.roles().position(SOON).await, Some(7));
    reader.read_disk(DiskRead::Whole, SOON).await.expect_err("the member runs");
    assert!(!fs::read_to_string(directory.path().join("calls")).expect("a log").contains("disk"));

    for (answer, cause) in [
        (r#"echo '{"role": "primary"}'"#, "writer, follower or none"),
        (r#"echo '{"history": "a b"}'"#, "without spaces"),
        (r#"echo '{"postion": 1}'"#, "postion"),
        (r#"echo '{"copies": 0}'"#, "at least 1"),
        ("echo it is down >&2; exit 1", "it is down"),
    ] {
        fs::write(directory.path().join("read"), answer).expect("write");
        let why = reader.read_running(SOON).await.expect_err(answer);
        assert!(why.contains(cause), "{why}");
    }
    assert_eq!(reader.read_disk(DiskRead::Whole, SOON).await.expect("a reading").position, Some(9));
}

#[tokio::test]
async fn prepare_may_outlast_a_probe_and_marks_the_conditions_of_an_outage() {
    let directory = tempfile::tempdir().expect("directory");
    let prepare = r#"sleep 0.5; echo '{"witness": {"a": "1"}, "changes": ["a"],
        "kept": {"history": "a", "position": 7},
        "preconditions": [{"name": "no-primary", "held": false, "outage": true}]}'"#;
    let action = action_with(Kind::DeclareDead, "cluster:demo", &["survivor n1"]);
    let plan = plan_of(&"exec".parse().expect("a name"), &action);
    for (settings, kept) in [("readings = true", Some(7)), ("", None)] {
        let adapter = answering(directory.path(), settings, &[("prepare", prepare)]);
        let probe = Duration::from_millis(100);
        let preflight = adapter.preflight(&action, &plan, probe).await.expect("a preflight");
        assert_eq!(preflight.kept.and_then(|kept| kept.position), kept);
        let prepared = adapter.prepare(&action, &plan, probe).await.expect("prepared");
        assert_eq!(prepared.unmet().expect("a condition").name, "outage:no-primary");
    }
}
