//! Checks the manual against the tree: links, paths, test names, configuration keys and rules.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_attest::operator_statement::Override;
use quorate_tests::{binary, manual};

use crate::{root, sources};

/// The top-level folders that mark a word in backticks as a path.
const TOP: &[&str] =
    &["cli", "coordinator", "node", "proto", "bench", "tests", "deploy", "docs", ".ci"];

/// Returns the paths in backticks outside code blocks.
fn paths_named(text: &str) -> Vec<String> {
    let fences = text.split("```").step_by(2);
    fences
        .flat_map(|prose| prose.split('`').skip(1).step_by(2))
        .filter(|word| word.split_once('/').is_some_and(|(top, _)| TOP.contains(&top)))
        .filter(|word| {
            !word.contains(|letter: char| letter.is_whitespace() || "<>*".contains(letter))
        })
        .map(str::to_owned)
        .collect()
}

/// Returns whether `text` defines a test of this name.
fn is_test(text: &str, name: &str) -> bool {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let function = format!("fn {name}(");
    let at = lines.iter().position(|line| line.trim_start_matches("async ").starts_with(&function));
    let above = at.map_or(&[][..], |at| &lines[..at]).iter().rev();
    let mut attributes = above.take_while(|line| line.starts_with("#[") || line.starts_with("//"));
    attributes.any(|line| line.starts_with("#[test]") || line.starts_with("#[tokio::test"))
}

fn collect(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).expect("folder") {
        let path = entry.expect("entry").path();
        if path.is_dir() {
            collect(&path, found);
        } else if path.extension().is_some_and(|ending| ending == "md") {
            found.push(path);
        }
    }
}

fn pages() -> Vec<PathBuf> {
    let outside = [
        "README",
        "ARCHITECTURE",
        "CONTRIBUTING",
        "CHANGELOG",
        "SECURITY",
        "bench/README",
        "bench/results",
        "cli/ops/state-files",
        "coordinator/design",
        "coordinator/core/rules",
        "coordinator/store/design",
        "node/state-files",
        "node/systems/README",
        "tests/README",
        "tests/model/README",
        "tests/mutants",
    ];
    let mut found = outside.map(|name| root().join(format!("{name}.md"))).to_vec();
    collect(&root().join("docs"), &mut found);
    found
}

#[test]
fn every_path_and_every_test_that_a_document_names_exists() {
    let root = root();
    let (mut named, mut tests) = (0, 0);
    for document in pages() {
        let text = std::fs::read_to_string(&document).expect("document");
        for path in paths_named(&text) {
            named += 1;
            let (file, test) = path.split_once("::").map_or((&*path, None), |(f, t)| (f, Some(t)));
            assert!(root.join(file).exists(), "{} names {path}", document.display());
            if let Some(test) = test {
                tests += 1;
                let text = std::fs::read_to_string(root.join(file)).expect("source");
                assert!(is_test(&text, test), "{} names the test {path}", document.display());
            }
        }
    }
    assert!(named > 30, "only {named} paths were found");
    assert!(tests > 60, "only {tests} tests were found");
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

/// Returns the relative link targets outside code.
fn links(text: &str) -> Vec<&str> {
    let prose = text.split("```").step_by(2).flat_map(|prose| prose.split('`').step_by(2));
    let targets = prose.flat_map(|prose| prose.split("](").skip(1));
    let targets = targets.filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://")).collect()
}

/// Returns the anchors that GitHub derives from the headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let lines = text.split("```").step_by(2).flat_map(str::lines);
    lines
        .filter(|line| line.starts_with('#'))
        .map(|line| {
            let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
            title.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
        })
        .collect()
}

#[test]
fn every_relative_link_and_anchor_resolves() {
    let (mut checked, mut broken) = (0, Vec::new());
    for page in pages() {
        for link in links(&read(&page)) {
            checked += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !target.exists() || !(anchor.is_empty() || anchors(&read(&target)).contains(anchor))
            {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
    assert!(checked > 200, "only {checked} links were found");
}

#[test]
fn the_index_links_every_page_once() {
    let index = manual::page("README.md");
    let linked = links(&index);
    for page in pages() {
        if let Ok(name) = page.strip_prefix(root().join("docs")) {
            let name = name.to_str().expect("UTF-8");
            let count = linked.iter().filter(|link| **link == name).count();
            assert!(name == "README.md" || count == 1, "docs/README.md links {name} {count} times");
        }
    }
}

/// The tests above check that the files and tests that these pages name exist.
#[test]
fn every_shipped_playbook_is_listed_and_every_procedure_has_a_test() {
    let page = manual::page("how-to/write-a-playbook.md");
    for entry in std::fs::read_dir(root().join("deploy/playbooks")).expect("the playbooks") {
        let path = entry.expect("an entry").path();
        let (text, file) = (read(&path), path.file_name().expect("a name").display());
        let id = text.lines().find_map(|line| line.strip_prefix("id = ")).expect("an id");
        let link = format!("[`{}`](../../deploy/playbooks/{file})", id.trim_matches('"'));
        assert!(page.contains(&link), "write-a-playbook.md lacks {link}");
    }
    let tests = read(&root().join("tests/README.md"));
    let rows: Vec<&str> = tests.lines().filter(|line| line.starts_with("| [")).collect();
    assert!(rows.len() >= 58, "only {} procedures were found", rows.len());
    for row in rows {
        assert!(paths_named(row).iter().any(|path| path.contains("::")), "no test in {row}");
    }
}

/// The configuration structs: the page's section, the crate, the struct, and the prefix of its keys.
const CONFIGURATION: &[(&str, &str, &str, &str)] = &[
    ("Coordinator", "coordinator", "File", ""),
    ("Coordinator", "coordinator", "TlsFiles", "tls."),
    ("Coordinator", "coordinator", "RaftConfig", "raft."),
    ("Coordinator", "coordinator", "StoreConfig", "store."),
    ("Coordinator", "coordinator", "LimitsConfig", "limits."),
    ("Coordinator", "coordinator", "NotifyTable", "notify."),
    ("Coordinator", "coordinator", "AlertmanagerTable", "alertmanager."),
    ("Agent", "node", "File", ""),
    ("Agent", "node", "EndpointConfig", "endpoints."),
    ("Agent", "node", "TlsFiles", "tls."),
    ("Agent", "node", "ActionTable", "action."),
    ("Agent", "node", "ConsentTable", "consent."),
    ("Agent", "node", "ProbeTable", "probe."),
    ("Agent", "node", "PeerTable", "peer."),
    ("Agent", "node", "FenceTable", "fence."),
    ("Agent", "node/member", "ProcessConfig", "member_process."),
    ("Agent", "node/member", "GateConfig", "gate."),
    ("Agent", "node", "PeerStatementsConfig", "peer_statements."),
    ("Agent", "node", "PeerAgent", "peer_statements.peers."),
    ("Client", "proto/client", "ClientFile", ""),
    ("Client", "proto/client", "ContextEntry", "context.NAME."),
];

/// Returns the `name: value` lines from `opening` to the end of that item.
fn fields<'a>(source: &'a str, opening: &str) -> Vec<(&'a str, &'a str)> {
    let body = source.split_once(opening).and_then(|(_, rest)| rest.split_once("\n}\n"));
    let lines = body.map_or("", |(body, _)| body).lines().map(str::trim);
    lines
        .filter(|line| !line.starts_with(['/', '#']))
        .flat_map(|line| line.split(", "))
        .filter_map(|field| field.split_once(": "))
        .filter_map(|(name, value)| Some((name.rsplit(' ').next()?, value)))
        .map(|(name, value)| {
            (name.trim_start_matches('_'), value.trim_end_matches([',', ' ', '}']))
        })
        .collect()
}

/// Most of the structs are private, so this reads their source.
#[test]
fn the_configuration_page_has_every_key_and_numeric_default() {
    let page = manual::page("reference/configuration.md");
    let mut defaults = 0;
    for (title, folder, name, prefix) in CONFIGURATION {
        let section = page.split("\n## ").find(|section| section.starts_with(title)).expect(title);
        let opening = format!("struct {name} {{");
        let mut files = Vec::new();
        sources(&root().join(folder).join("src"), &mut files);
        let source = files
            .iter()
            .map(|file| read(file))
            .filter(|text| *name != "File" || text.contains("QUORATE__"))
            .find(|text| text.contains(&opening))
            .unwrap_or_else(|| panic!("{folder} has no {opening}"));
        let keys = fields(&source, &opening);
        assert!(!keys.is_empty(), "{name}");
        for (key, _) in keys {
            let is_listed =
                ["`", "."].iter().any(|end| section.contains(&format!("`{prefix}{key}{end}")));
            assert!(is_listed, "{title} lacks {prefix}{key}");
        }
        let section = section.replace(',', "");
        for (key, value) in fields(&source, &format!("impl Default for {name} {{")) {
            if let Ok(number) = value.replace('_', "").parse::<u64>() {
                defaults += 1;
                let row = format!("| `{prefix}{key}` | {number} |");
                assert!(section.contains(&row), "{title} lacks {row}");
            }
        }
    }
    assert!(defaults >= 16, "only {defaults} defaults were found");
}

#[test]
fn the_charter_page_has_every_rule_with_its_override() {
    let page = manual::page("reference/charter.md");
    let (_, table) = page.split_once("\n## Rules\n").expect("the section");
    let source = read(&root().join("coordinator/core/src/rule/mod.rs"));
    let list = source.split_once("const RULES").and_then(|(_, rest)| rest.split_once("];"));
    let rules: Vec<&str> = list.expect("the rules").0.split('"').skip(1).step_by(2).collect();
    assert!(rules.len() > 20, "{rules:?}");
    for rule in rules {
        let row = table.lines().find(|row| row.starts_with(&format!("| `{rule}` |"))).expect(rule);
        // The state machine accepts no override of its three waits, a settlement or a missing gate.
        let operators = Override::operators_needed(&rule.parse().expect("a name")).filter(|_| {
            !["veto-window", "abandon-wait", "back-off", "settlement", "watched"].contains(&rule)
        });
        let operators = operators.map_or("none".to_owned(), |count| count.to_string());
        assert!(row.ends_with(&format!("| {operators} |")), "{row}");
    }
}

#[test]
fn the_charter_page_matches_the_output_of_init() {
    let place = tempfile::tempdir().expect("a directory");
    let folder = place.path().join("prod");
    let members = "--members=n1=127.0.0.1:9001,n2=127.0.0.1:9002,n3=127.0.0.1:9003";
    let path = folder.to_str().expect("UTF-8");
    let init = ["init", path, "--network=example.org/prod", "--cluster=shop", members];
    let output = binary::run(&init, None);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let charter = read(&folder.join("charter.leaf"));
    let is_setting = |line: &&str| {
        ["skew ", "max-age ", "class ", "budget ", "rule "].iter().any(|key| line.starts_with(key))
    };
    let settings: Vec<&str> = charter.lines().filter(is_setting).collect();
    let block = format!("```text\n{}\n```", settings.join("\n"));
    assert!(manual::page("reference/charter.md").contains(&block), "{block}");
}
