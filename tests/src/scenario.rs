//! Sequences of steps that several tests share.

use std::time::Duration;

use quorate_attest::proposal::Proposal;
use quorate_attest::remediation::Kind;
use quorate_attest::vote::VoteChoice;
use quorate_proto::pb::v1::DecisionState;

use crate::client::{Draft, Party};
use crate::deployment::Deployment;

/// How long one course may take on a busy machine.
pub const WITHIN: Duration = Duration::from_secs(40);

/// `halt` of `target` by `member`'s agent, drafted in `proposer`'s name and not opened.
#[must_use]
pub fn halt(deployment: &Deployment, proposer: &Party, target: &str, member: &str) -> Proposal {
    let executors = [deployment.agents[member].name.clone()];
    let draft = Draft { kind: Kind::Halt, target, executors: &executors };
    proposer.draft(&deployment.charter.statement, &deployment.cluster, &draft)
}

/// Has every operator approve `halt` of `target` by `member`'s agent, and returns the decision.
pub async fn decide(deployment: &Deployment, target: &str, member: &str) -> (Proposal, u64) {
    let first = deployment.operator(&deployment.operators[0]);
    let proposal = halt(deployment, &first, target, member);
    if let Err(error) = first.open_proposal(&proposal).await {
        panic!("{target} is not proposed: {error}\n{}", deployment.logs());
    }
    let need = (deployment.operators.len() / 2 + 1).max(2);
    for id in &deployment.operators[..need] {
        if let Err(error) = deployment.operator(id).vote(&proposal, VoteChoice::Approve).await {
            panic!("the vote of {id} is not counted: {error}\n{}", deployment.logs());
        }
    }
    let number = first.decided(&proposal.id(), WITHIN).await;
    (proposal, number)
}

/// The same, and waits until its effect is verified and on record.
pub async fn carry_out(deployment: &Deployment, target: &str, member: &str) -> (Proposal, u64) {
    let (proposal, number) = decide(deployment, target, member).await;
    let first = deployment.operator(&deployment.operators[0]);
    let effective = DecisionState::Effective;
    drop(first.ends(&deployment.cluster, number, effective, WITHIN).await);
    (proposal, number)
}

/// Copies a folder with everything in it.
pub fn copy_folder(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).expect("the new folder");
    for entry in std::fs::read_dir(from).expect("the folder") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        let kind = entry.file_type().expect("its type");
        if kind.is_dir() {
            copy_folder(&entry.path(), &target);
        } else if kind.is_file() {
            // Anything else is an agent's socket, which no backup holds. The copy keeps the mode, because keys that
            // others can read are refused.
            std::fs::copy(entry.path(), &target).expect("a copy");
        }
    }
}

/// Puts a copy in a folder's place: a disk restored from a backup.
pub fn restore_folder(copy: &std::path::Path, folder: &std::path::Path) {
    std::fs::remove_dir_all(folder).expect("the folder is removed");
    copy_folder(copy, folder);
}
