//! A YAML or JSON configuration file that can be changed and written again with the same meaning.
//!
//! Unquoted scalars stay unquoted and quoted ones quoted, so the program that reads the result gives
//! each the type that it gave it before.

use std::collections::BTreeMap;
use std::fmt;

use granit_parser::{Event, Parser, ScalarStyle};

const DEPTH_MAX: usize = 16;

#[derive(Clone)]
struct Scalar {
    text: String,
    is_plain: bool,
}

enum Node {
    Scalar(Scalar),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

/// The first document of a file: a map whose keys compare without regard to case, as in Go.
pub struct Document(Vec<(String, Node)>);

impl Document {
    /// Parses a file. Merge keys and aliases of lists and maps are refused.
    pub fn parse(text: &str) -> Result<Self, String> {
        match root(text)? {
            Some(Node::Map(entries)) => Ok(Self(entries)),
            None => Ok(Self(Vec::new())),
            Some(Node::Scalar(_) | Node::List(_)) => Err("it is not a map of settings".to_owned()),
        }
    }

    /// Returns every scalar value of a top-level key, in order.
    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |(key, _)| key.eq_ignore_ascii_case(name));
        named.filter_map(|(_, node)| match node {
            Node::Scalar(Scalar { text, is_plain: true }) if text == "~" || text == "null" => {
                Some("")
            }
            Node::Scalar(scalar) => Some(scalar.text.as_str()),
            Node::List(_) | Node::Map(_) => None,
        })
    }

    /// Returns the scalar at a path of keys, or each scalar of the list there. Empty values are left out.
    pub fn at(&self, path: &[&str]) -> Vec<&str> {
        let mut entries = self.0.as_slice();
        let mut nodes: &[Node] = &[];
        for name in path {
            let Some((_, node)) = entries.iter().find(|(key, _)| key.eq_ignore_ascii_case(name))
            else {
                return Vec::new();
            };
            (entries, nodes) = match node {
                Node::Map(inner) => (inner.as_slice(), &[][..]),
                Node::List(items) => (&[][..], items.as_slice()),
                Node::Scalar(_) => (&[][..], std::slice::from_ref(node)),
            };
        }
        let scalars = nodes.iter().filter_map(|node| match node {
            Node::Scalar(Scalar { text, is_plain: true }) if text == "~" || text == "null" => None,
            Node::Scalar(scalar) => Some(scalar.text.as_str()),
            Node::List(_) | Node::Map(_) => None,
        });
        scalars.filter(|text| !text.is_empty()).collect()
    }

    /// Returns whether the value of a top-level key is a map.
    pub fn has_table(&self, name: &str) -> bool {
        self.0.iter().any(|(key, it)| key.eq_ignore_ascii_case(name) && matches!(it, Node::Map(_)))
    }

    /// Replaces a top-level key by a boolean, a number or text. An empty value removes the key.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.retain(|(key, _)| !key.eq_ignore_ascii_case(name));
        if value.is_empty() {
            return;
        }
        let is_plain = matches!(value, "true" | "false") || value.parse::<u64>().is_ok();
        let scalar = Scalar { text: value.to_owned(), is_plain };
        self.0.push((name.to_owned(), Node::Scalar(scalar)));
    }
}

/// Parses a document of any shape. Every scalar becomes text.
pub(super) fn to_json(text: &str) -> Result<serde_json::Value, String> {
    fn convert(node: Node) -> serde_json::Value {
        match node {
            Node::Scalar(scalar) => scalar.text.into(),
            Node::List(items) => items.into_iter().map(convert).collect(),
            Node::Map(entries) => entries.into_iter().map(|(key, it)| (key, convert(it))).collect(),
        }
    }
    Ok(root(text)?.map(convert).unwrap_or_default())
}

fn root(text: &str) -> Result<Option<Node>, String> {
    let mut events = Parser::new_from_str(text)
        .map(|event| event.map(|(event, _)| event).map_err(|error| error.to_string()));
    node(&mut events, &mut BTreeMap::new(), 0)
}

/// Reads the next node; `None` at the end of a list, a map or the file.
fn node<'a>(
    events: &mut dyn Iterator<Item = Result<Event<'a>, String>>,
    anchors: &mut BTreeMap<usize, Scalar>,
    depth: usize,
) -> Result<Option<Node>, String> {
    if depth > DEPTH_MAX {
        return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
    }
    while let Some(event) = events.next().transpose()? {
        if let Event::Scalar { value, style, anchor_id, .. } = &event {
            let is_plain = matches!(style, ScalarStyle::Plain { .. }) && !value.contains('\n');
            let scalar = Scalar { text: value.to_string(), is_plain };
            anchors.insert(*anchor_id, scalar.clone());
            return Ok(Some(Node::Scalar(scalar)));
        } else if let Event::Alias { anchor_id, .. } = &event {
            let scalar = anchors.get(anchor_id).ok_or("it has an alias of a list or map")?;
            return Ok(Some(Node::Scalar(scalar.clone())));
        } else if matches!(event, Event::SequenceStart { .. }) {
            let mut items = Vec::new();
            while let Some(item) = node(events, anchors, depth + 1)? {
                items.push(item);
            }
            return Ok(Some(Node::List(items)));
        } else if matches!(event, Event::MappingStart { .. }) {
            let mut entries = Vec::new();
            while let Some(key) = node(events, anchors, depth + 1)? {
                match (key, node(events, anchors, depth + 1)?) {
                    (Node::Scalar(key), Some(value)) if key.text != "<<" => {
                        entries.push((key.text, value));
                    }
                    _ => return Err("it has a merge key, or a key that is not text".to_owned()),
                }
            }
            return Ok(Some(Node::Map(entries)));
        } else if matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. }) {
            break;
        }
    }
    Ok(None)
}

/// Values may be secrets, so only their number is shown.
impl fmt::Debug for Document {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Document({} settings)", self.0.len())
    }
}

impl fmt::Display for Document {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_map(out, &self.0, 0)
    }
}

fn write_map(
    out: &mut fmt::Formatter<'_>,
    entries: &[(String, Node)],
    indent: usize,
) -> fmt::Result {
    entries.iter().try_for_each(|(key, value)| {
        write!(out, "{:indent$}{}:", "", serde_json::Value::from(key.as_str()))?;
        write_value(out, value, indent + 2)
    })
}

fn write_value(out: &mut fmt::Formatter<'_>, node: &Node, indent: usize) -> fmt::Result {
    match node {
        Node::Scalar(Scalar { text, is_plain: true }) => writeln!(out, " {text}"),
        Node::Scalar(Scalar { text, .. }) => {
            writeln!(out, " {}", serde_json::Value::from(text.as_str()))
        }
        Node::List(items) if items.is_empty() => writeln!(out, " []"),
        Node::Map(entries) if entries.is_empty() => writeln!(out, " {{}}"),
        Node::List(items) => {
            writeln!(out)?;
            items.iter().try_for_each(|item| {
                write!(out, "{:indent$}-", "")?;
                write_value(out, item, indent + 2)
            })
        }
        Node::Map(entries) => {
            writeln!(out)?;
            write_map(out, entries, indent)
        }
    }
}
