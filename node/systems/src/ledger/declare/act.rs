//! Parses a ledger declaration's parameters.

use std::collections::{BTreeMap, BTreeSet};

use quorate_member::primitive::alone::OWN_PROCEDURE;
use quorate_member::primitive::{Action, Declared, PrepareRefused};

use super::super::cluster::{Node, NodeStatus, Vault, parse};

/// The default method.
pub(in super::super) const SOLE_VOTER: &str = "sole-voter";

/// A declaration, as far as a ledger is concerned.
#[derive(Debug)]
pub(super) struct Declaration<'a> {
    pub(super) method: Method,
    pub(super) members: &'a Declared,
    /// The node ids of the dead and the fenced that the proposal names.
    pub(super) ids: BTreeMap<String, u64>,
    /// Whether the operators accept that a survivor of version A is stopped.
    pub(super) allows_restart: bool,
    /// The last heights that were witnessed.
    pub(super) heights: BTreeMap<(String, Vault), u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    SoleVoter,
    /// By the operator's own procedure.
    Exec,
}

impl<'a> Declaration<'a> {
    pub(super) fn of(action: &Action, members: &'a Declared) -> Result<Self, PrepareRefused> {
        let method = match action.required("method")? {
            SOLE_VOTER => Method::SoleVoter,
            OWN_PROCEDURE => Method::Exec,
            other => return Err(action.refuse_param("method", no_method(other))),
        };
        let allows_restart = action.param("allow-restart") == Some("yes");
        Ok(Self { method, members, ids: ids(action)?, allows_restart, heights: heights(action)? })
    }

    /// Returns the node ids of the dead and the fenced: as named, or else by their addresses in the
    /// survivor's list.
    pub(super) fn ended_ids(&self, nodes: &[Node], survivor: &NodeStatus) -> BTreeSet<u64> {
        let by_address = |member: &String| {
            let node = nodes.iter().find(|node| node.member == *member)?;
            // A host that was replaced after the loss of the quorum is still listed at its old address.
            let old = node.configured_address();
            let is_free = nodes.iter().all(|other| other.address() != old);
            survivor.id_at(&node.address()).or(survivor.id_at(old).filter(|_| is_free))
        };
        let id = |member| self.ids.get(member).copied().or_else(|| by_address(member));
        self.members.ended().filter_map(id).collect()
    }

    /// Lists the blocks that the proposal says other members had beyond the survivor's.
    pub(super) fn losses(&self, survivor: &NodeStatus) -> Vec<String> {
        let lost = self.heights.iter().filter_map(|((dead, vault), height)| {
            let missing = height.saturating_sub(survivor.height(*vault));
            (missing > 0).then(|| {
                format!("{dead} had {missing} more blocks of vault {vault}; they are lost.")
            })
        });
        lost.collect()
    }
}

/// Explains why `method` is refused, and what to use instead.
fn no_method(method: &str) -> String {
    let why = match method {
        "single" => "`--single` is ignored by a node with data, and founds an empty ledger without",
        "reseat" => "`reseat` has been replaced; leave out a playbook that names it",
        "restore" => {
            "a restore is a separate decision (`quorate proposal create restore-backup`), which \
             this adapter does not execute"
        }
        other => &format!("{other} is not a ledger method"),
    };
    format!(
        "{why}; use `--param method={SOLE_VOTER}`, or `--param method=exec` with your own procedure"
    )
}

fn ids(action: &Action) -> Result<BTreeMap<String, u64>, PrepareRefused> {
    let mut ids = BTreeMap::new();
    for param in action.lines("node-id") {
        let id = param.extra.as_ref().and_then(|word| word.as_str().parse().ok());
        let id = id.ok_or_else(|| action.refuse_param("node-id", "expected <member> <number>"))?;
        if ids.insert(param.value.to_string(), id).is_some() {
            return Err(action.refuse_param("node-id", "one member has two node ids"));
        }
    }
    let distinct: BTreeSet<u64> = ids.values().copied().collect();
    if distinct.len() != ids.len() {
        return Err(action.refuse_param("node-id", "two members have the same node id"));
    }
    Ok(ids)
}

fn heights(action: &Action) -> Result<BTreeMap<(String, Vault), u64>, PrepareRefused> {
    let mut heights = BTreeMap::new();
    for param in action.lines("height") {
        let read = param.extra.as_ref().and_then(|word| {
            let (vault, height) = word.as_str().split_once(':')?;
            Some((parse(vault)?, height.parse().ok()?))
        });
        let why = "expected <member> <organization>/<vault>:<height>";
        let (vault, height) = read.ok_or_else(|| action.refuse_param("height", why))?;
        heights.insert((param.value.to_string(), vault), height);
    }
    Ok(heights)
}
