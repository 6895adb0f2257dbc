//! Edits one list in a YAML or JSON text, and leaves the other bytes as they are.
//!
//! Each result is parsed again, and refused unless exactly the wanted entry has changed.

use std::ops::Range;

use granit_parser::{Event, Parser, ScalarStyle, StructureStyle};

const UNUSUAL: &str = "is written in a way that cannot be edited safely; write it as a plain list \
                       of keys, without anchors or aliases";

#[derive(Debug)]
enum Shape {
    /// No value, or a `null`, in these bytes.
    Null(Range<usize>),
    /// In brackets, the first of which is at this offset.
    Flow(usize),
    Block,
}

#[derive(Debug)]
struct List {
    shape: Shape,
    /// The offset after the list's name.
    name_end: usize,
    items: Vec<(String, Range<usize>)>,
    /// The events of everything else in the text.
    rest: Vec<String>,
}

/// A map or a list around the parser's position.
struct Level {
    is_map: bool,
    is_anchored: bool,
    /// The name of the map's value that comes next, and the offset after that name.
    name: Option<(String, usize)>,
}

pub(super) fn entries(text: &str, key: &str) -> Result<Vec<String>, String> {
    Ok(List::find(text, key)?.entries())
}

/// Appends `entry`. It is quoted, because a key may look like a number.
pub(super) fn add(text: &str, key: &str, entry: &str) -> Result<String, String> {
    let list = List::find(text, key)?;
    let quoted = serde_json::Value::from(entry);
    let (range, new) = match (&list.shape, list.items.last()) {
        (Shape::Flow(_), Some((_, last))) => (last.end..last.end, format!(", {quoted}")),
        (Shape::Flow(open), None) => (open + 1..open + 1, quoted.to_string()),
        (Shape::Block, Some((_, last))) => {
            let line = line_around(text, last);
            let dash = &text[line.start..last.start];
            (line.end..line.end, format!("{}{dash}{quoted}", newline(text)))
        }
        (Shape::Null(null), _) if !null.is_empty() => (null.clone(), format!("[{quoted}]")),
        (Shape::Null(_) | Shape::Block, _) => (list.after_colon(text), format!(" [{quoted}]")),
    };
    let mut edited = text.to_owned();
    edited.replace_range(range, &new);
    list.check(&edited, key, &[list.entries(), vec![entry.to_owned()]].concat())?;
    Ok(edited)
}

/// Removes every occurrence of `entry`.
pub(super) fn remove(text: &str, key: &str, entry: &str) -> Result<String, String> {
    let (mut text, mut list) = (text.to_owned(), List::find(text, key)?);
    while let Some(at) = list.items.iter().position(|(it, _)| it == entry) {
        text.replace_range(list.extent(&text, at), "");
        // nostream fails on a list that is null.
        if matches!(list.shape, Shape::Block) && list.items.len() == 1 {
            text.replace_range(list.after_colon(&text), " []");
        }
        let mut wanted = list.entries();
        wanted.remove(at);
        list = list.check(&text, key, &wanted)?;
    }
    Ok(text)
}

/// Returns the line break that `text` uses.
pub(super) fn newline(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

/// Returns the line of `item`, without its line break.
fn line_around(text: &str, item: &Range<usize>) -> Range<usize> {
    let start = text[..item.start].rfind('\n').map_or(0, |at| at + 1);
    start..text[item.end..].find(['\r', '\n']).map_or(text.len(), |at| item.end + at)
}

impl List {
    fn find(text: &str, key: &str) -> Result<Self, String> {
        let unusual = || format!("{key} {UNUSUAL}");
        let (mut levels, mut rest, mut items) = (Vec::<Level>::new(), Vec::new(), Vec::new());
        let (mut found, mut is_inside) = (None, false);
        for parsed in Parser::new_from_str(text) {
            let (event, span) = parsed.map_err(|why| {
                format!("it is not valid YAML in line {}; correct it", why.marker().line())
            })?;
            let bytes = span.byte_range().unwrap_or_default();
            let names = levels.iter().map(|it| it.name.as_ref().map(|(name, _)| name.as_str()));
            if is_inside {
                if let Event::Scalar { value, anchor_id: 0, .. } = &event {
                    items.push((value.to_string(), bytes));
                    continue;
                }
                if !matches!(event, Event::SequenceEnd { .. }) {
                    return Err(unusual());
                }
                is_inside = false;
            } else if names.eq(key.split('.').map(Some)) {
                // An anchor would carry the change to another setting.
                let is_alone = found.is_none() && levels.iter().all(|it| !it.is_anchored);
                let shape = Shape::of(&event, text, bytes).filter(|_| is_alone);
                let shape = shape.ok_or_else(unusual)?;
                is_inside = !matches!(shape, Shape::Null(_));
                found = levels.last_mut().and_then(|it| it.name.take()).map(|it| (shape, it.1));
            } else {
                rest.push(format!("{event:?}"));
                follow(&mut levels, &event, bytes.end);
            }
        }
        // A list that the agent created under a mistyped name would ban nobody.
        let (shape, name_end) = found
            .ok_or_else(|| format!("it has no list {key}; add an empty one, or correct `key`"))?;
        Ok(Self { shape, name_end, items, rest })
    }

    fn entries(&self) -> Vec<String> {
        self.items.iter().map(|(entry, _)| entry.clone()).collect()
    }

    /// Returns the list in `edited`, if it has the `wanted` entries and all else means the same.
    fn check(&self, edited: &str, key: &str, wanted: &[String]) -> Result<Self, String> {
        let after = Self::find(edited, key).ok();
        after
            .filter(|after| after.rest == self.rest && after.entries() == wanted)
            .ok_or_else(|| format!("{key} {UNUSUAL}"))
    }

    fn after_colon(&self, text: &str) -> Range<usize> {
        let at = self.name_end + text[self.name_end..].find(':').map_or(0, |at| at + 1);
        at..at
    }

    /// Returns the bytes that go with the item `at`: its dash or one comma, but no comment.
    fn extent(&self, text: &str, at: usize) -> Range<usize> {
        let item = self.items[at].1.clone();
        if matches!(self.shape, Shape::Block) {
            let line = line_around(text, &item);
            if text[item.end..line.end].contains('#') {
                return text[..item.start].rfind('-').unwrap_or(item.start)..item.end;
            }
            return text[..line.start].strip_suffix(newline(text)).map_or(line.start, str::len)
                ..line.end;
        }
        let previous = self.items[..at].last().map(|(_, it)| it.end);
        if let Some(end) = previous.filter(|end| !text[*end..item.start].contains('#')) {
            return end..item.end;
        }
        let after = text[item.end..].trim_start().strip_prefix(',');
        item.start..after.map_or(item.end, |it| text.len() - it.trim_start_matches(' ').len())
    }
}

impl Shape {
    fn of(event: &Event<'_>, text: &str, bytes: Range<usize>) -> Option<Self> {
        if let Event::SequenceStart { style, anchor_id: 0, .. } = event {
            let is_flow = matches!(style, StructureStyle::Flow);
            return Some(if is_flow { Self::Flow(bytes.start) } else { Self::Block });
        }
        let Event::Scalar { value, style: ScalarStyle::Plain { .. }, anchor_id: 0, .. } = event
        else {
            return None;
        };
        let is_written = text.get(bytes.clone()) == Some(&**value);
        let is_null = matches!(&**value, "" | "~" | "null");
        is_null.then_some(Self::Null(if is_written { bytes } else { 0..0 }))
    }
}

/// Moves `levels` past `event`, which ends at the offset `end`.
fn follow(levels: &mut Vec<Level>, event: &Event<'_>, end: usize) {
    if let Event::MappingStart { anchor_id, .. } | Event::SequenceStart { anchor_id, .. } = event {
        let is_map = matches!(event, Event::MappingStart { .. });
        return levels.push(Level { is_map, is_anchored: *anchor_id != 0, name: None });
    }
    if matches!(event, Event::MappingEnd { .. } | Event::SequenceEnd { .. }) {
        levels.pop();
    } else if !matches!(event, Event::Scalar { .. } | Event::Alias { .. }) {
        return;
    }
    // A node has ended. In a map, names and values take turns.
    if let Some(map) = levels.last_mut().filter(|it| it.is_map) {
        let name = if let Event::Scalar { value, .. } = event { &**value } else { "" };
        map.name = map.name.is_none().then(|| (name.to_owned(), end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_comes_and_goes_and_no_other_byte_changes() {
        for (before, with) in [
            ("a:\n  b: [] # none\nb: []\n", "a:\n  b: [\"k\"] # none\nb: []\n"),
            ("é: ü\na: {b: [x, 'y']}", "é: ü\na: {b: [x, 'y', \"k\"]}"),
            ("a:\n  b: [\n    x, # spam\n  ]\n", "a:\n  b: [\n    x, \"k\", # spam\n  ]\n"),
            ("a:\n  b:\n  - x # spam\n  c: 1\n", "a:\n  b:\n  - x # spam\n  - \"k\"\n  c: 1\n"),
            ("a:\r\n  b:\r\n    - 'x'\r\n", "a:\r\n  b:\r\n    - 'x'\r\n    - \"k\"\r\n"),
            ("\u{feff}a:\n  b:\n    - x", "\u{feff}a:\n  b:\n    - x\n    - \"k\""),
            (r#"{"a": {"c": [{"b": []}], "b": []}}"#, r#"{"a": {"c": [{"b": []}], "b": ["k"]}}"#),
            ("c: &c {d: 1}\na:\n  <<: *c\n  b: []\n", "c: &c {d: 1}\na:\n  <<: *c\n  b: [\"k\"]\n"),
        ] {
            assert_eq!(add(before, "a.b", "k").as_deref(), Ok(with));
            assert_eq!(remove(with, "a.b", "k").as_deref(), Ok(before));
        }
    }

    #[test]
    fn a_list_that_was_null_or_loses_its_last_entry_is_a_list() {
        for (before, with) in
            [("b: # no\nc: 1\n", "b: [\"k\"] # no\nc: 1\n"), ("b: ~", "b: [\"k\"]")]
        {
            assert_eq!(add(before, "b", "k").as_deref(), Ok(with));
        }
        for (before, without) in [
            ("b:\n  - k\nc: 1\n", "b: []\nc: 1\n"),
            ("b:\n  - k # why\n  - x\n  - k\n", "b:\n   # why\n  - x\n"),
            ("b: [k, x, k]", "b: [x]"),
            ("b: [x, # spam\n  k]", "b: [x, # spam\n  ]"),
        ] {
            assert_eq!(remove(before, "b", "k").as_deref(), Ok(without));
        }
    }

    #[test]
    fn a_text_that_cannot_be_edited_safely_is_refused_and_not_quoted() {
        for (text, advice) in [
            ("a: {c: []}", "it has no list a.b"),
            ("", "it has no list a.b"),
            ("a: {b: [}\nsecret", "not valid YAML in line 1"),
            ("a: {b: secret}", "plain list"),
            ("a: {b: [[x]]}", "plain list"),
            ("a: {b: &x [], allowed: *x}", "plain list"),
            ("a: &x {b: []}\nc: *x", "plain list"),
            ("c: &x []\na: {b: *x}", "plain list"),
            ("a: {b: [], b: []}", "plain list"),
            ("a:\n  b:\n    -\n      x\n", "plain list"),
        ] {
            let refused = add(text, "a.b", "k").unwrap_err();
            assert!(refused.contains(advice) && !refused.contains("secret"), "{text}: {refused}");
        }
    }
}
