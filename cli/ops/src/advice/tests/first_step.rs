//! The first step. Pages and the board show the fields of a coordinator's verdict unchanged, which their own
//! tests check; `status` plans again from that verdict and its own answers.

use quorate_proto::pb::v1::ClusterVerdict;
use quorate_proto::planner::{ClusterState, FirstStep, Operation, Renderer, When, plan};

use super::scene::Scene;
use super::{CHAIN, READS_NO_DISK, questions, scripts};

fn advised(state: &ClusterState) -> ClusterVerdict {
    state.advised(&Renderer::new(state))
}

#[test]
fn the_page_the_board_and_status_give_the_same_first_step_in_every_golden_situation() {
    for (path, script) in scripts() {
        for (line, scene) in questions(&script) {
            let Some(state) = scene.map(|scene| scene.state()) else { continue };
            let place = format!("{}: {line}", path.display());
            let mut answers = state.answers.clone();
            answers.verdict = answers.verdict.or_else(|| Some(state.verdict.clone()));

            // A coordinator reads only the newest declaration.
            let mut own = answers.clone();
            own.declarations.truncate(1);
            let paged = advised(&ClusterState::new(own).unwrap());
            answers.verdict = Some(paged.clone());
            let state = ClusterState::new(answers).unwrap();
            assert_eq!(advised(&state), paged, "{place}");

            let steps = plan(&state).map(|plan| plan.steps).unwrap_or_default();
            let Some(first) = steps.first().filter(|it| it.operation != Operation::Collect) else {
                continue;
            };
            if paged.first_step() == Some(FirstStep::Status) {
                let command = Renderer::new(&state).command(&first.operation);
                assert!(paged.next.ends_with(&command), "{place}: {}", paged.next);
            } else {
                assert!(paged.next.ends_with(&paged.command), "{place}: {}", paged.next);
            }
            if paged.first_step() == Some(FirstStep::DeclareDead) && paged.cause == "quorum-lost" {
                let mut starts =
                    steps.iter().filter(|it| matches!(it.operation, Operation::StartMember(_)));
                assert!(starts.all(|it| it.when == When::AfterRepair), "{place}");
            }
        }
    }
}

#[test]
fn a_guided_command_is_named_only_if_nothing_less_harmful_comes_first() {
    const LOST: &str = "verdict not-serving quorum-lost";
    const COLD: &str = "recovery first cold has-run; verdict not-serving cold-start";
    const DEAD: &str = "declared effective; verdict degraded member-missing";
    const NO_PEERS: &str = "is=alive cause=no-peers";
    let stalled = format!("system {CHAIN}; verdict not-serving stalled");
    for (text, step) in [
        (format!("up 7 idle {NO_PEERS}, lost 7, lost 7; {LOST}"), "declare-dead"),
        (format!("up 7 idle, 7 silent, 7 silent; {LOST}"), "declare-dead"),
        (format!("up 7, lost 7, lost 7; {LOST}; no-leader"), "declare-dead"),
        (format!("up 7, lost 7, lost 7; {LOST}; watching n1 n2 n3"), "declare-dead"),
        (format!("up 7, lost 7, lost 7; {LOST}; proposal p declare-dead cluster:demo"), "declare-dead"),
        (format!("up 7, lost 7, lost 7; {LOST}; system exec"), "status"),
        (format!("up 7, lost 7, lost 7; {LOST}; upgrade-pending"), "status"),
        (format!("up 7, lost 7, lost 7; {LOST}; unsettled"), "status"),
        (format!("down 7 is=cannot-start cause=disk-full, lost 7, lost 7; {LOST}"), "status"),
        (format!("up 7 idle, up 7 idle, up 7 idle; {LOST}"), "status"),
        (format!("up 7 idle, up 7 idle, lost 7; all {NO_PEERS}; {LOST}"), "status"),
        (format!("down 7, down 7, lost 7; all is=hung; {LOST}"), "status"),
        (format!("up 7, down 7, down 7; system {READS_NO_DISK}; {LOST}"), "status"),
        ("up 7, lost 7, lost 7; verdict unknown unreachable".to_owned(), "status"),
        (format!("up 7 serves, dead 7, dead 7; {DEAD}"), "declare-dead"),
        (format!("up 7 serves is=participating cause=disk-full, dead 7, dead 7; {DEAD}"), "status"),
        ("down 0, down 0, down 0; verdict not-serving not-started".to_owned(), "start"),
        (format!("down 7 disk, down 7 disk, down 7 disk; {COLD}"), "start"),
        (format!("down 7 disk, down 7 disk, lost 7; {COLD}"), "status"),
        (format!("up 7, up 7, up 7, up 7; {stalled}"), "status"),
        (format!("up 7, up 7, up 7 candidate, up 7; {stalled}"), "view-change"),
        ("up 7, up 7, up 7; all no-answer; verdict unknown no-reports".to_owned(), "doctor"),
        ("up 7, up 7, up 7; verdict not-serving two-writers".to_owned(), "doctor"),
        ("up 7, up 7, up 7; all refuses is=participating cause=flow-control; verdict not-serving no-writes".to_owned(), "status"),
        ("up 7, up 7, up 7; all serves is=participating lists=n1+n2+n3+n4; verdict serving".to_owned(), "status"),
        ("up 7, up 7, up 7; verdict degraded halted".to_owned(), ""),
        ("up 7, up 7, up 7; verdict serving".to_owned(), ""),
    ] {
        assert_eq!(advised(&Scene::parse(&text).state()).step, step, "> {text}");
    }
}
