//! The `executor` and `param` lines of a proposal.
//!
//! A list of more than [`LIST_MAX`] entries, which only rules version 2 allows, has a shorter
//! spelling, so that the decision of a large cluster fits in one leaf. The length of the list selects
//! the spelling, so each proposal still has exactly one text.

use std::collections::{BTreeMap, BTreeSet};

use super::{LIST_MAX, Param};
use crate::capacity::ClusterLimits;
use crate::id::{KeyName, Origin};
use crate::text::{Repeat, TextError, TextReader, TextWriter};

const IDENTITY: &str = "identity";

/// Returns the distinct entries of a list, if there are enough for the short spelling.
fn long<T: Ord>(list: &[T]) -> Option<BTreeSet<&T>> {
    let distinct = (list.len() > LIST_MAX).then(|| list.iter().collect::<BTreeSet<_>>())?;
    (distinct.len() > LIST_MAX).then_some(distinct)
}

fn agent_prefix(origin: &Origin) -> String {
    format!("{}/agent/", origin.network)
}

/// Writes the executors; a long list leaves out `<network>/agent/`.
pub(super) fn write_executors(writer: &mut TextWriter, origin: &Origin, executors: &[KeyName]) {
    let Some(executors) = long(executors) else {
        writer.lines("executor", executors);
        return;
    };
    let prefix = agent_prefix(origin);
    let short = executors.into_iter().map(KeyName::as_str).map(|name| {
        name.strip_prefix(&prefix).filter(|label| !label.contains('/')).unwrap_or(name)
    });
    writer.lines("executor", short);
}

/// Reads the executors as full key names.
pub(super) fn read_executors(
    reader: &mut TextReader<'_>,
    origin: &Origin,
) -> Result<Vec<KeyName>, TextError> {
    let repeat = Repeat::up_to(ClusterLimits::LARGEST.agents);
    let mut executors: Vec<KeyName> = reader.values("executor", repeat)?;
    if executors.len() > LIST_MAX {
        let prefix = agent_prefix(origin);
        for name in executors.iter_mut().filter(|name| !name.as_str().contains('/')) {
            *name = format!("{prefix}{name}").parse().map_err(|_| TextError::Contradiction {
                key: "executor",
                found: name.to_string(),
                why: "its full key name would be too long",
            })?;
        }
        executors.sort_unstable();
    }
    Ok(executors)
}

/// Returns whether the short spelling appends the member's identity to this parameter.
fn takes_identity(param: &Param) -> bool {
    matches!(param.key.as_str(), "dead" | "fenced") && param.extra.is_some()
}

/// Writes the parameters; in a long list a member's `identity` ends its `dead` or `fenced` line.
pub(super) fn write_params(writer: &mut TextWriter, params: &[Param]) {
    let Some(params) = long(params) else {
        writer.lines("param", params);
        return;
    };
    let identities = params.iter().filter(|param| param.key.as_str() == IDENTITY);
    let mut identities: BTreeMap<_, _> =
        identities.filter_map(|it| Some((&it.value, (*it, it.extra.as_ref()?)))).collect();
    let (mut rest, mut lines) = (params.clone(), Vec::new());
    for param in params.into_iter().filter(|param| takes_identity(param)) {
        if let Some((identity, word)) = identities.remove(&param.value) {
            lines.push(format!("{param} {word}"));
            rest.remove(param);
            rest.remove(identity);
        }
    }
    lines.extend(rest.iter().map(ToString::to_string));
    writer.lines("param", lines);
}

/// Reads the parameters, each `identity` as one of its own.
pub(super) fn read_params(reader: &mut TextReader<'_>) -> Result<Vec<Param>, TextError> {
    let repeat = Repeat::up_to(ClusterLimits::LARGEST.params);
    let lines = reader.values_with("param", repeat, read_param)?;
    let mut params: Vec<Param> =
        lines.into_iter().flat_map(|(param, identity)| [Some(param), identity]).flatten().collect();
    params.sort_unstable();
    Ok(params)
}

fn read_param(line: &str) -> Option<(Param, Option<Param>)> {
    if let Ok(param) = line.parse() {
        return Some((param, None));
    }
    let (param, word) = line.rsplit_once(' ')?;
    let param = param.parse().ok().filter(takes_identity)?;
    let (key, extra) = (IDENTITY.parse().ok()?, Some(word.parse().ok()?));
    let identity = Param { key, value: param.value.clone(), extra };
    Some((param, Some(identity)))
}
