//! Reads and changes a charter's values by name.

use std::collections::{BTreeMap, BTreeSet};

use quorate_attest::charter::Charter;
use quorate_attest::operator_statement::Scope;
use quorate_attest::quorum::coordinator_threshold;
use quorate_attest::text::Statement;
use serde::Serialize;

use super::catalog::{self, Line};
use super::risk::ignored_role;
use crate::failure::Failure;

/// The value that removes an optional line.
const UNSET: &str = "unset";
const LIST: &str = "`quorate charter show --settings` lists the names and their values";

/// A named value of a charter.
#[derive(Debug, Clone, Serialize)]
pub struct Setting {
    /// The name, with `CLUSTER/` if it applies to one cluster.
    pub name: String,
    /// The value as [`set`] accepts it, or `None` if it is unset.
    pub value: Option<String>,
    /// The meaning.
    pub description: &'static str,
}

/// Lists the settings of `charter`. A cluster's override of a general setting is listed only if it
/// is set.
pub fn settings(charter: &Charter) -> Vec<Setting> {
    split(charter).0
}

/// Returns the settings, and the lines of the text that they do not cover.
pub(super) fn split(charter: &Charter) -> (Vec<Setting>, BTreeSet<String>) {
    let mut text = Text::of(charter);
    let mut all = Vec::new();
    for line in catalog::lines(charter) {
        let words = text.words(&line.prefix, &line);
        if words.is_some() {
            text.remove(&line);
        } else if line.inherits.is_some() {
            continue;
        }
        all.extend(line.fields.iter().enumerate().map(|(at, field)| Setting {
            name: line.name_of(field),
            value: words.as_ref().map(|words| field.1.show(&words[at])),
            description: field.2,
        }));
    }
    (all, text.0)
}

/// Applies assignments such as `grace=5m`, `shop/hold=30s` or `storm=unset`, all or none.
///
/// # Errors
/// A name is unknown or repeated, a value is malformed, or the result is not a valid charter.
pub fn set(charter: &mut Charter, assignments: &[impl AsRef<str>]) -> Result<(), Failure> {
    let mut lines = catalog::lines(charter);
    let names = assignments.iter().filter_map(|it| Some(it.as_ref().split_once('=')?.0.trim()));
    lines.extend(names.filter_map(catalog::party_line));
    let mut edits: BTreeMap<usize, Edit> = BTreeMap::new();
    for assignment in assignments {
        let assignment = assignment.as_ref();
        let (name, value) = assignment.split_once('=').ok_or_else(|| {
            Failure::usage(format!("{assignment:?} is not NAME=VALUE, such as grace=5m")).help(LIST)
        })?;
        let (name, value) = (name.trim(), value.trim());
        let (at, field) = locate(&lines, name, value)?;
        edits.entry(at).or_default().add(&lines[at], field, name, value)?;
    }
    let mut text = Text::of(charter);
    // The catalog lists general lines first, so a cluster's new line inherits their new values.
    for (at, edit) in edits {
        edit.apply(&lines[at], &mut text)?;
    }
    text.set_threshold(charter.coordinators());
    let changed = super::validated(&text.canonical())?;
    check_effect(charter, &changed)?;
    *charter = changed;
    Ok(())
}

/// Refuses a lower version, and new rules that the coordinators would ignore.
fn check_effect(old: &Charter, new: &Charter) -> Result<(), Failure> {
    if new.version() < old.version() {
        let version = old.version();
        return Err(Failure::usage(format!("cannot set version: {version} can only be raised")));
    }
    let mut effective = new.clone();
    effective.drop_unused_party_rules();
    for line in new.rule.iter().filter(|line| !old.rule.contains(line)) {
        let (rule, value) = (line.rule.as_str(), line.value.as_str());
        if !effective.rule.contains(line) {
            return Err(Failure::usage(format!(
                "cannot set {rule}: the charter has no such coordinator, party or operator"
            ))
            .help(
                "check the name; a party exists with parties=on and operator.NAME.domain=PARTY",
            ));
        }
        if let Some(risk) = ignored_role(new, line) {
            return Err(Failure::usage(format!(
                "cannot set {rule}: {}; {}",
                risk.message, risk.fix
            )));
        }
        if let Scope::Cluster(cluster) = &line.scope
            && rule.starts_with("host-")
            && !new.members(cluster).any(|line| line.member.as_str() == value)
        {
            return Err(Failure::usage(format!(
                "cannot set {rule}: {cluster} has no member {value}"
            )));
        }
    }
    Ok(())
}

/// Finds the line of a name, and the field unless the whole line is to be removed.
fn locate(lines: &[Line], name: &str, value: &str) -> Result<(usize, Option<usize>), Failure> {
    for (at, line) in lines.iter().enumerate() {
        let field = line.fields.iter().position(|field| line.name_of(field) == name);
        let is_whole = line.name == name || (field.is_some() && line.fields.len() == 1);
        if value == UNSET && line.is_optional && is_whole {
            return Ok((at, None));
        }
        if field.is_some() && value == UNSET {
            let way = match line.is_optional {
                true => format!("remove it together with the others: {}={UNSET}", line.name),
                false => "every charter needs it".to_owned(),
            };
            return Err(Failure::usage(format!("cannot unset {name}; {way}")));
        }
        if field.is_some() {
            return Ok((at, field));
        }
    }
    let names = lines.iter().flat_map(|line| line.fields.iter().map(|field| line.name_of(field)));
    let is_near = |known: &String| {
        known.starts_with(&format!("{name}."))
            || known.ends_with(&format!(".{name}"))
            || known.ends_with(&format!("/{name}"))
            || strsim::damerau_levenshtein(known, name) <= 2
    };
    let near: Vec<String> = names.filter(is_near).take(3).collect();
    let hint = match near.is_empty() {
        true => String::new(),
        false => format!("; did you mean {}?", near.join(" or ")),
    };
    Err(Failure::usage(format!("the charter has no setting {name:?}{hint}")).help(LIST))
}

/// The changes to one line.
#[derive(Default)]
struct Edit {
    removes: bool,
    words: BTreeMap<usize, String>,
}

impl Edit {
    fn add(
        &mut self,
        line: &Line,
        field: Option<usize>,
        name: &str,
        value: &str,
    ) -> Result<(), Failure> {
        let is_repeated = field.map_or(!self.words.is_empty(), |at| self.words.contains_key(&at));
        if self.removes || is_repeated {
            return Err(Failure::usage(format!("{name} is set more than once")));
        }
        let Some(at) = field else {
            self.removes = true;
            return Ok(());
        };
        let syntax = line.fields[at].1;
        let word = syntax.parse(value).ok_or_else(|| {
            Failure::usage(format!(
                "cannot set {name} to {value:?}: expected {}",
                syntax.expected()
            ))
        })?;
        self.words.insert(at, word);
        Ok(())
    }

    fn apply(mut self, line: &Line, text: &mut Text) -> Result<(), Failure> {
        let inherited = || text.words(line.inherits.as_ref()?, line);
        let before = text.words(&line.prefix, line).or_else(inherited).unwrap_or_default();
        text.remove(line);
        if self.removes {
            return Ok(());
        }
        let (mut words, mut missing) = (Vec::new(), Vec::new());
        for (at, field) in line.fields.iter().enumerate() {
            match self.words.remove(&at).or_else(|| before.get(at).cloned()) {
                Some(word) => words.push(word),
                None => missing.push(line.name_of(field)),
            }
        }
        if !missing.is_empty() {
            let missing = missing.join(" and ");
            return Err(Failure::usage(format!("{} is unset, so also set {missing}", line.name)));
        }
        text.0.insert(format!("{}{}{}", line.prefix, words.join(line.separator), line.suffix));
        Ok(())
    }
}

/// The lines of a charter after the first, sorted bytewise.
struct Text(BTreeSet<String>);

impl Text {
    /// The keys of the lines, in the order of the grammar.
    const ORDER: &'static str = "origin epoch previous faults threshold skew max-age coordinator \
                                 log operator cluster member agent class budget rule playbook";

    fn of(charter: &Charter) -> Self {
        Self(charter.text().lines().skip(1).map(str::to_owned).collect())
    }

    fn find(&self, prefix: &str, suffix: &str) -> Option<&String> {
        let from = self.0.range(prefix.to_owned()..);
        from.take_while(|text| text.starts_with(prefix)).find(|text| text.ends_with(suffix))
    }

    /// Returns the values after `prefix`, if there are as many as `line` has fields.
    fn words(&self, prefix: &str, line: &Line) -> Option<Vec<String>> {
        let text = self.find(prefix, &line.suffix)?;
        let values = text.strip_prefix(prefix)?.strip_suffix(&line.suffix)?;
        let words: Vec<String> = values.split(line.separator).map(str::to_owned).collect();
        (words.len() == line.fields.len()).then_some(words)
    }

    fn remove(&mut self, line: &Line) {
        if let Some(text) = self.find(&line.prefix, &line.suffix).cloned() {
            self.0.remove(&text);
        }
    }

    /// Rewrites the threshold, which follows from the number of faults.
    fn set_threshold(&mut self, coordinators: u32) {
        let faults =
            self.find("faults ", "").and_then(|text| text.rsplit(' ').next()?.parse().ok());
        let threshold = coordinator_threshold(coordinators, coordinators.min(faults.unwrap_or(0)));
        self.0.retain(|text| !text.starts_with("threshold "));
        self.0.insert(format!("threshold {threshold}"));
    }

    fn canonical(&self) -> String {
        let mut lines: Vec<&str> = self.0.iter().map(String::as_str).collect();
        lines.sort_by_cached_key(|text| {
            Self::ORDER.split(' ').position(|key| text.split(' ').next() == Some(key))
        });
        format!("{}\n{}\n", Charter::FIRST_LINE, lines.join("\n"))
    }
}
