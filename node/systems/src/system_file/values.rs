//! The table `[values]`: a file's own placeholders, whose values may differ between members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use toml::de::DeValue;

use super::parse::{Parsed, Section};
use super::placeholder::{ALL, LIST, Values};

/// The key of the values that hold for every member. No member has this name.
const DEFAULTS: &str = "";

/// The values by member, and then by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FileValues(Arc<BTreeMap<String, BTreeMap<String, String>>>);

impl FileValues {
    pub(super) fn parse(top: &Section<'_>) -> Parsed<Self> {
        let Some(table) = top.open_table("values")? else { return Ok(Self::default()) };
        let (mut all, mut defaults) = (BTreeMap::new(), BTreeMap::new());
        for (key, nested) in table.entries() {
            let Some(member) = nested else {
                defaults.extend([value(&table, key)?]);
                continue;
            };
            let own = member.entries().into_iter().map(|(name, _)| value(&member, name));
            all.insert(key.to_owned(), own.collect::<Parsed<BTreeMap<_, _>>>()?);
        }
        all.insert(DEFAULTS.to_owned(), defaults);
        Ok(Self(Arc::new(all)))
    }

    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.0.values().flat_map(BTreeMap::keys).map(String::as_str).collect()
    }

    /// Returns the members that have a table of their own.
    pub(super) fn members(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str).filter(|member| *member != DEFAULTS)
    }

    fn find(&self, member: &str, name: &str) -> Option<&str> {
        let found = [member, DEFAULTS].into_iter().find_map(|key| self.0.get(key)?.get(name));
        found.map(String::as_str)
    }

    /// Returns the value of any placeholder, for the member that `values` describes.
    pub(super) fn get<'a>(&'a self, name: &str, values: &'a Values) -> &'a str {
        self.find(values.get("member"), name).unwrap_or_else(|| values.get(name))
    }

    /// Checks that `member` has every value, so that no command gets an empty one.
    pub(super) fn check(&self, member: &str) -> Result<(), String> {
        match self.names().into_iter().find(|name| self.find(member, name).is_none()) {
            Some(name) => Err(format!(
                "{member} has no value for {{{name}}}; set {name} in [values.{member}], or give it \
                 a default in [values]"
            )),
            None => Ok(()),
        }
    }
}

fn value(table: &Section<'_>, name: &str) -> Parsed<(String, String)> {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '_';
    let starts_well = name.starts_with(|it: char| it.is_ascii_lowercase());
    if name.len() < 2 || !starts_well || !name.chars().all(is_plain) {
        let why = "use two or more lower-case letters, digits and underscores, as in server_id";
        return Err(table.refuse(name, why));
    }
    if name == LIST || ALL.contains(&name) {
        return Err(table.refuse(name, "a built-in placeholder has this name; choose another"));
    }
    let text = table.value(name, "a whole number, or one line of text in quotes", text_of)?;
    let text = text.unwrap_or_default();
    if let Some(inner) = ALL.iter().find(|inner| text.contains(&format!("{{{inner}}}"))) {
        let why = format!("a value is plain text, so {{{inner}}} would stay; write it out");
        return Err(table.refuse(name, why));
    }
    Ok((name.to_owned(), text))
}

fn text_of(value: &DeValue<'_>) -> Option<String> {
    match value.as_integer() {
        Some(number) => {
            Some(i64::from_str_radix(number.as_str(), number.radix()).ok()?.to_string())
        }
        None => value.as_str().filter(|text| !text.contains(char::is_control)).map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::super::installation::tests::installed;
    use super::*;

    #[tokio::test]
    async fn a_members_own_value_wins_over_the_default_and_stays_one_word() {
        let (_folder, here) = installed(
            "command = 'printf [%s] {id} {zone}'\n[values]\nzone = 'a $(b)'\n\
             [values.n1]\nid = 7\n[values.n2]\nid = 8\nzone = 'c'",
        );
        let command = here.file.command.as_ref().unwrap();
        for (member, expected) in [("n1", "[7][a $(b)]"), ("n2", "[8][c]")] {
            let program = here.program(command, &Values::new("kv", member));
            assert_eq!(program.output(None).await.unwrap().stdout, expected.as_bytes());
        }
        assert!(here.file.values.check("n3").unwrap_err().contains("set id in [values.n3]"));
    }
}
