//! Parses a ledger declaration's parameters.

use std::collections::{BTreeMap, BTreeSet};

use super::super::cluster::{Node, NodeStatus, Vault, parse};
use crate::action::{Action, Measure, PrepareRefused, Prepared, Witness};

/// A declaration, as far as a ledger is concerned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Declaration {
    pub(super) method: Method,
    pub(super) survivor: String,
    pub(super) dead: BTreeSet<String>,
    pub(super) fenced: BTreeSet<String>,
    /// The node ids of the dead and the fenced.
    pub(super) ids: BTreeMap<String, u64>,
    /// Whether the operators accept that a survivor of version A is stopped.
    pub(super) allows_restart: bool,
    /// The last heights that were witnessed.
    pub(super) heights: BTreeMap<(String, Vault), u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Method {
    /// With an empty voter under a dead member's id.
    Reseat(Seat),
    /// By the operator's own procedure.
    Exec,
}

/// The re-admission that a `reseat` contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Seat {
    pub(super) member: String,
}

impl Declaration {
    pub(super) fn of(action: &Action) -> Result<Self, PrepareRefused> {
        let method = match action.required("method")? {
            "reseat" => {
                action.required("host")?;
                action.required("directory")?;
                Method::Reseat(Seat { member: action.required("member")?.to_owned() })
            }
            "exec" => Method::Exec,
            other => return Err(action.refuse_param("method", no_method(other))),
        };
        let named = |key| action.lines(key).map(|param| param.value.to_string()).collect();
        let declared = Self {
            method,
            survivor: action.required("survivor")?.to_owned(),
            dead: named("dead"),
            fenced: named("fenced"),
            ids: ids(action)?,
            allows_restart: action.param("allow-restart") == Some("yes"),
            heights: heights(action)?,
        };
        if let Method::Reseat(seat) = &declared.method
            && !declared.dead.contains(&seat.member)
        {
            return Err(action.refuse_param("member", "it is not among the dead members"));
        }
        Ok(declared)
    }

    /// Finds the ids that the proposal does not name, by their addresses in the survivor's list.
    pub(super) fn find_ids(&mut self, nodes: &[Node], survivor: &NodeStatus) {
        for node in nodes
            .iter()
            .filter(|node| self.dead.contains(&node.member) || self.fenced.contains(&node.member))
        {
            // A host that was replaced after the loss of the quorum is still listed at its old address.
            let old = node.configured_address();
            let is_free = nodes.iter().all(|other| other.address() != old);
            let id = survivor.id_at(&node.address()).or(survivor.id_at(old).filter(|_| is_free));
            if let (Method::Reseat(_), Some(id)) = (&self.method, id) {
                self.ids.entry(node.member.clone()).or_insert(id);
            }
        }
    }

    /// Adds the ids to a witness: once they have left, no node lists them.
    pub(super) fn record_ids(&self, witness: Witness) -> Witness {
        self.ids.iter().fold(witness, |witness, (member, id)| {
            witness.with(&format!("id:{member}"), Measure::Value(id.to_string()))
        })
    }

    /// Reads a prepared declaration, with the ids that were found for it.
    pub(super) fn prepared(prepared: &Prepared) -> Result<Self, PrepareRefused> {
        let mut declared = Self::of(&prepared.action)?;
        declared.ids.extend(prepared.witness.iter().filter_map(|(name, id)| {
            Some((name.strip_prefix("id:")?.to_owned(), id.value()?.parse::<u64>().ok()?))
        }));
        Ok(declared)
    }

    /// Returns the members that must be silent before anything starts.
    pub(super) fn ended(&self) -> impl Iterator<Item = &String> {
        self.dead.iter().chain(&self.fenced)
    }

    /// The ids that leave: all but the seat's.
    pub(super) fn leaving(&self) -> impl Iterator<Item = u64> {
        let stays = match &self.method {
            Method::Reseat(seat) => Some(&seat.member),
            Method::Exec => None,
        };
        self.ids.iter().filter(move |(member, _)| Some(*member) != stays).map(|(_, id)| *id)
    }
}

/// Explains why `method` is refused, and what to use instead.
fn no_method(method: &str) -> String {
    let instead = "use `--param method=reseat`, or `--param method=exec` with your own procedure";
    match method {
        "single" => format!(
            "`--single` would lose the data: it needs a restart, and version A empties its state at \
             every start. With raft.db the flag is then ignored (no leader); without it the node \
             starts an empty ledger that health calls HEALTHY. Leave the survivor running and {instead}"
        ),
        "restore" => format!(
            "a restore is a separate decision (`quorate proposal create restore-backup`), \
                 which this adapter does not execute; {instead}"
        ),
        other => format!("{other} is not a ledger method; {instead}"),
    }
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
