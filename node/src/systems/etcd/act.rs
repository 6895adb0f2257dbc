//! Parses an etcd action's parameters.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::preflight::{AcceptedLoss, Loss};
use quorate_attest::remediation::Kind;

use crate::action::{Action, PrepareRefused};

/// The method that starts the survivor on its own data.
const METHOD: &str = "force-new-cluster";
/// The method that starts it on a backup.
const RESTORE: &str = "restore";
/// The parameter for the least distance by which the revision is raised.
pub(super) const BUMP: &str = "bump-revision";
pub(super) const BUMP_MAX: i64 = 1_000_000_000_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Act {
    /// `declare-dead`.
    Declare(Declaration),
    /// `add-member`: its name, and `param peer-url`.
    Add { name: String, peer_url: String },
    /// `remove-member`: its name, and `param peer-url` for a member that never started.
    Remove { name: String, peer_url: Option<String> },
    /// `transfer-leader`: to whom.
    Lead { name: String },
}

/// A declaration, as far as etcd is concerned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Declaration {
    pub(super) survivor: String,
    pub(super) dead: BTreeSet<String>,
    pub(super) fenced: BTreeSet<String>,
    /// `param height <member> <revision>`: the newest revision its agent has witnessed.
    pub(super) heights: BTreeMap<String, i64>,
    /// The least distance by which the revision is raised; `None` if the declaration gives nothing up.
    pub(super) raise: Option<i64>,
    /// Whether the survivor starts on a backup.
    pub(super) restores: bool,
}

impl Declaration {
    /// Returns the members that must be silent when the survivor starts as a single node.
    pub(super) fn ended(&self) -> impl Iterator<Item = &String> {
        self.dead.iter().chain(&self.fenced)
    }
}

impl Act {
    /// The kinds it can be.
    pub(super) const KINDS: [Kind; 4] =
        [Kind::DeclareDead, Kind::AddMember, Kind::RemoveMember, Kind::TransferLeader];

    pub(super) fn of(action: &Action) -> Result<Self, PrepareRefused> {
        if action.kind == Kind::DeclareDead {
            return declared(action).map(Self::Declare);
        }
        if !Self::KINDS.contains(&action.kind) {
            return Err(PrepareRefused::KindUnknown { kind: action.kind });
        }
        let name = action.target.as_str().strip_prefix("member:");
        let name = name.ok_or_else(|| action.refuse_target("expected member:<name>"))?.to_owned();
        if action.kind == Kind::AddMember {
            let peer_url = action.required("peer-url")?.to_owned();
            if !peer_url.starts_with("http://") && !peer_url.starts_with("https://") {
                return Err(action.refuse_param("peer-url", "expected http(s)://host:port"));
            }
            return Ok(Self::Add { name, peer_url });
        }
        Ok(if action.kind == Kind::RemoveMember {
            Self::Remove { name, peer_url: action.param("peer-url").map(str::to_owned) }
        } else {
            Self::Lead { name }
        })
    }
}

fn declared(action: &Action) -> Result<Declaration, PrepareRefused> {
    let method = action.required("method")?;
    let restores = method == RESTORE;
    if restores {
        crate::remediations::data::required_backup(action)?;
    } else if method != METHOD {
        let why = format!("{method} is not an etcd method; use {METHOD} or {RESTORE}");
        return Err(action.refuse_param("method", why));
    } else if action.param("backup").is_some() {
        return Err(action.refuse_param("backup", "it needs the method restore"));
    }
    let named = |key| action.lines(key).map(|param| param.value.to_string()).collect();
    let mut heights = BTreeMap::new();
    for param in action.lines("height") {
        let height = param.extra.as_ref().and_then(|word| word.as_str().parse().ok());
        let height = height.ok_or_else(|| action.refuse_param("height", "it is not a revision"))?;
        heights.insert(param.value.to_string(), height);
    }
    let advice = format!("give a number from 1 to {BUMP_MAX}");
    let bump = action.param(BUMP).map(|_| action.number(BUMP, 1..=BUMP_MAX, &advice));
    // With no loss accepted, the survivor starts only if it holds every revision that a client has seen.
    let may_lose =
        restores || AcceptedLoss::among(&action.params) != AcceptedLoss::UpTo(Loss::NONE);
    Ok(Declaration {
        survivor: action.required("survivor")?.to_owned(),
        dead: named("dead"),
        fenced: named("fenced"),
        heights,
        raise: bump.transpose()?.or(may_lose.then_some(1)),
        restores,
    })
}
