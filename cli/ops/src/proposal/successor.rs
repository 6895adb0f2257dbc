//! Following a proposal that an override has superseded.

use quorate_attest::key::VerifierKey;
use quorate_attest::leaf::Leaf;
use quorate_attest::operator_statement::Override;
use quorate_attest::proposal::Proposal;
use quorate_attest::shell;
use quorate_attest::signed::{Signatures, Signed};
use quorate_attest::text::Statement;
use quorate_proto::error_code::ErrorCode;
use quorate_proto::names::short;
use quorate_proto::pb::v1::{GetLeafRequest, ProposalState, View};

use crate::failure::Failure;
use crate::session::Session;

/// A proposal's successor, and the override that it adds.
pub struct Successor {
    /// Its id.
    pub id: String,
    /// The signed override.
    pub lifted: Signed<Override>,
}

impl Successor {
    /// Returns the successor of `proposal`, if an override has superseded it. Its id is computed here
    /// from the two texts.
    pub async fn of(session: &Session, proposal: &str) -> Result<Option<Self>, Failure> {
        let (statement, shown) = super::fetch(session, proposal).await?;
        let end = shown.leaf_index.filter(|_| shown.state() == ProposalState::Superseded);
        let Some(end) = end else { return Ok(None) };
        let Leaf::Void(void) = leaf(session, end).await? else { return Ok(None) };
        let Some((digest, _)) = void.superseding() else { return Ok(None) };
        // The override and the void are appended by one command.
        let wrong =
            || Failure::unverified(format!("leaf {end} names an override that is not before it"));
        let Leaf::Override(lifted) = leaf(session, end.saturating_sub(1)).await? else {
            return Err(wrong());
        };
        if lifted.statement.digest() != digest || lifted.statement.scope != statement.id() {
            return Err(wrong());
        }
        let id = lifted.statement.successor(&statement).map_err(|_| wrong())?.id().to_string();
        Ok(Some(Self { id, lifted }))
    }

    /// Describes the supersession for the operator.
    pub fn describe(&self) -> String {
        let Override { scope, rule, reason, .. } = &self.lifted.statement;
        let scope = scope.to_string();
        let (old, new) = (short(&scope), short(&self.id));
        format!(
            "proposal {old} is superseded by {new}, which overrides {rule}: {}",
            reason.to_text()
        )
    }

    fn is_signed_by(&self, key: &VerifierKey) -> bool {
        self.lifted.lines.iter().any(|line| {
            let alone = Signed::new(self.lifted.statement.clone(), vec![line.clone()]);
            alone.verify_strict(Signatures::Verify, |_| Some(key)).is_ok()
        })
    }
}

/// Returns the newest successor of `proposal`, or `proposal` itself.
pub async fn newest(
    session: &Session,
    mut proposal: String,
    on_superseded: impl Fn(&Successor),
) -> Result<Proposal, Failure> {
    while let Some(successor) = Successor::of(session, &proposal).await? {
        on_superseded(&successor);
        proposal = successor.id;
    }
    Ok(super::fetch(session, &proposal).await?.0)
}

/// Returns the id that `voter` votes on when naming `proposal`: its successor, if the voter signed the
/// override. Other voters have not agreed to the override, and must name the successor themselves.
pub(crate) async fn to_vote_on(
    session: &Session,
    mut proposal: String,
    voter: &VerifierKey,
    on_superseded: impl Fn(&Successor),
) -> Result<String, Failure> {
    while let Some(successor) = Successor::of(session, &proposal).await? {
        if !successor.is_signed_by(voter) {
            let help = shell::quorate("proposal show").argument(short(&successor.id));
            let closed = Failure::known(ErrorCode::ProposalClosed, successor.describe());
            return Err(closed.with("successor", &successor.id).help(help));
        }
        on_superseded(&successor);
        proposal = successor.id;
    }
    Ok(proposal)
}

async fn leaf(session: &Session, index: u64) -> Result<Leaf, Failure> {
    let request =
        GetLeafRequest { index, consistency: session.consistency, view: View::Full.into() };
    let content = session.client.get_leaf(request).await?.leaf.unwrap_or_default().content;
    Leaf::parse(&content).map_err(|error| Failure::unverified(format!("leaf {index}: {error}")))
}
