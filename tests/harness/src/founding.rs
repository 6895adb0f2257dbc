//! The founding of a deployment by several parties, with `quorate join`.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::launcher::{Launcher, stdout_of};

/// One party. It has an operator, a coordinator, and the agent of one member.
#[derive(Debug)]
pub(crate) struct Party {
    pub(crate) member: String,
    /// The address of its coordinator.
    pub(crate) coordinator: String,
}

/// Founds the deployment in the launcher's directory, where the parties get the folders `org1`, `org2`
/// and so on. Then it arranges the files as `init` does, with the first party's operator as the default.
pub(crate) fn found(launcher: &Launcher, network: &str, parties: &[Party], options: &[&str]) {
    let dir = launcher.directory.as_deref().expect("a working directory");
    let run = |line: String, more: &[&str]| {
        let words = Vec::from_iter(line.split(' ').chain(more.iter().copied()));
        let output = launcher.command(&[], &words).current_dir(dir).output().expect("quorate runs");
        stdout_of(&words, &output).unwrap_or_else(|error| panic!("{error}")).to_vec()
    };
    let names = Vec::from_iter((1..=parties.len()).map(|id| format!("org{id}")));
    for (name, Party { member, coordinator }) in names.iter().zip(parties) {
        let roles = format!("--coordinator {coordinator} --agent {member} --operator {name}");
        let request = format!("join request {name} --network {network} --party {name}");
        run(format!("{request} {roles} --out {name}.request"), &[]);
    }
    let root = launcher.root.strip_prefix(dir).expect("a folder in that directory").display();
    let requests = Vec::from_iter(names.iter().map(|name| format!("{name}.request"))).join(" ");
    run(format!("join found {root} {requests}"), options);
    let mut grant =
        format!("join grant {requests} --deployment {root} --key org1/operator/key.pem");
    for name in &names[1..] {
        let note =
            run(format!("charter sign {root}/first.charter --key {name}/operator/key.pem"), &[]);
        fs::write(dir.join(format!("{name}.note")), note).expect("a note");
        grant = format!("{grant} --note {name}.note");
    }
    run(grant, &[]);
    for (id, (name, party)) in (1..).zip(names.iter().zip(parties)) {
        let accept = format!("join accept {name} {name}.grant");
        let shown = run(format!("{accept} --dry-run -o json"), &[]);
        let shown: Value = serde_json::from_slice(&shown).expect("JSON");
        run(format!("{accept} --confirm={}", shown["digest"].as_str().expect("a digest")), &[]);
        for (role, id) in [("coordinator", id.to_string()), ("agent", party.member.clone())] {
            let place = launcher.root.join(format!("{role}-{id}"));
            fs::rename(dir.join(name).join(role), place).expect("a daemon's folder");
        }
    }
    copy_files(&dir.join("org1/operator"), &launcher.root);
}

fn copy_files(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).expect("a folder").flatten() {
        if entry.path().is_file() {
            fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
        }
    }
}
