//! The founding of a deployment by several parties, with `quorate apply` and `quorate up`.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::launcher::{Launcher, stdout_of};

/// One party. It has an operator, a coordinator, and the agent of one member.
#[derive(Debug)]
pub(crate) struct Party {
    pub(crate) member: String,
    /// The address of its host.
    pub(crate) address: String,
}

/// Founds the deployment in the launcher's directory, where the parties get the folders `org1`, `org2`
/// and so on. Then it arranges the files as `init` does, with the first party's operator as the default.
pub(crate) fn found(launcher: &Launcher, network: &str, parties: &[Party], options: &[&str]) {
    let dir = launcher.directory.as_deref().expect("a working directory");
    // Each party has a configuration directory of its own.
    let run = |name: &str, line: String, more: &[&str]| {
        let words = Vec::from_iter(line.split(' ').chain(more.iter().copied()));
        let mut command = launcher.command(&[], &words);
        let output = command.current_dir(dir).env("XDG_CONFIG_HOME", dir.join(name)).output();
        let output = output.expect("quorate runs");
        stdout_of(&words, &output).unwrap_or_else(|error| panic!("{error}")).to_vec()
    };
    let file = dir.join("quorate.toml");
    let up =
        |name: &str, party: &Party| format!("up --host {} --into {name} --no-start", party.member);
    let names = Vec::from_iter((1..=parties.len()).map(|id| format!("org{id}")));
    let hosts = Vec::from_iter(parties.iter().map(|party| party.address.as_str())).join(",");
    let (operators, count) = (names.join(","), parties.len());
    let init = format!("init --as org1 --network {network} --operators {operators}");
    run("org1", format!("{init} --coordinators {count} --hosts {hosts}"), options);
    for (name, party) in names.iter().zip(parties) {
        add_key(&file, &format!("operator.{name}"), "party", name);
        add_key(&file, &format!("host.{}", party.member), "party", name);
    }
    for name in &names {
        run(name, format!("apply --as {name}"), &[]);
    }
    for (name, party) in names.iter().zip(parties) {
        let shown = run(name, up(name, party), &["-o", "json"]);
        let shown: Value = serde_json::from_slice(&shown).expect("JSON");
        let request = shown["request"].as_str().expect("a request");
        add_key(&file, &format!("host.{}", party.member), "request", request);
    }
    // The first signers get their certificates only once the charter is complete.
    for name in names.iter().chain(&names) {
        run(name, format!("apply --as {name} --out first.charter --confirm={network}"), &[]);
    }
    fs::create_dir_all(&launcher.root).expect("the deployment's folder");
    for (id, (name, party)) in (1..).zip(names.iter().zip(parties)) {
        run(name, format!("{} --grant {}.grant", up(name, party), party.member), &[]);
        for (role, id) in [("coordinator", id.to_string()), ("agent", party.member.clone())] {
            let place = launcher.root.join(format!("{role}-{id}"));
            fs::rename(dir.join(name).join(role), place).expect("a daemon's folder");
        }
        let own = format!("{name}/quorate/{}/{name}/operator", network.replace('/', "_"));
        fs::rename(dir.join(own), dir.join(name).join("operator")).expect("an operator's folder");
    }
    copy_files(&dir.join("org1/operator"), &launcher.root);
}

/// Adds a key with a text to a table of a `quorate.toml`.
fn add_key(file: &Path, table: &str, key: &str, value: &str) {
    let (text, header) = (fs::read_to_string(file).expect("the file"), format!("[{table}]\n"));
    assert!(text.contains(&header), "{} has no {header}", file.display());
    fs::write(file, text.replace(&header, &format!("{header}{key} = {value:?}\n")))
        .expect("written");
}

fn copy_files(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).expect("a folder").flatten() {
        if entry.path().is_file() {
            fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
        }
    }
}
