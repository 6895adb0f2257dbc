//! The `etcdctl` commands that cure etcd's alarms, with the agent's certificates and login.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_attest::shell;
use serde::Deserialize;

/// The tables `tls` and `auth` of `[adapter.etcd]`, which name files and hold no secret.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Etcdctl {
    tls: BTreeMap<String, String>,
    auth: BTreeMap<String, String>,
    /// The folder at which relative paths start.
    #[serde(skip)]
    base: PathBuf,
}

impl Etcdctl {
    pub(super) fn in_folder(self, base: &Path) -> Self {
        Self { base: std::path::absolute(base).unwrap_or_else(|_| base.to_owned()), ..self }
    }

    /// Returns the file that a key of either table names.
    pub(super) fn file(&self, key: &str) -> Option<PathBuf> {
        self.tls.get(key).or(self.auth.get(key)).map(|path| self.base.join(path))
    }

    /// Defines the shell function `e`, which runs etcdctl against `endpoints`. etcdctl can take neither
    /// a token nor another name for the server.
    fn function(&self, endpoints: &[String]) -> Option<String> {
        if self.auth.contains_key("token_file") || self.tls.contains_key("server_name") {
            return None;
        }
        // etcdctl refuses a flag whose variable is set, and operators often export these variables.
        let set = |name: &str, value: &str| format!("ETCDCTL_{name}={}", shell::command([value]));
        let path = |key| self.file(key).map(|path| path.display().to_string());
        // The default of 5 s is too short for a large store.
        let mut words = vec![set("COMMAND_TIMEOUT", "10m"), set("ENDPOINTS", &endpoints.join(","))];
        for (name, key) in [("CACERT", "ca"), ("CERT", "certificate"), ("KEY", "key")] {
            words.extend(path(key).map(|path| set(name, &path)));
        }
        if let Some((user, file)) = self.auth.get("user").zip(path("password_file")) {
            words.push(set("USER", user));
            words.push(format!("ETCDCTL_PASSWORD=$({})", shell::command(["cat", &file])));
        }
        (!endpoints.is_empty()).then(|| format!("e() {{ {} etcdctl \"$@\"; }}", words.join(" ")))
    }

    /// Compacts, defragments and disarms. The compaction fails if there is nothing to compact, and
    /// etcd raises the alarm again if too little was freed, so no step depends on the one before.
    pub(super) fn free_space(&self, endpoints: &[String]) -> Option<String> {
        let revision = "e endpoint status -w fields | grep -m1 Revision | tr -dc 0-9";
        let e = self.function(endpoints)?;
        Some(format!("{e}; e compaction --physical $({revision}); e defrag; e alarm disarm"))
    }

    /// Removes the member `id` and disarms, but only if the `others` hold equal data: etcd 3.4 and 3.5
    /// blame a follower when the leader is the corrupt one. The pause lets the removed member exit.
    pub(super) fn remove_corrupt(&self, id: u64, others: &[String]) -> Option<String> {
        let e = self.function(others).filter(|_| others.len() > 1)?;
        Some(format!(
            "{e}; h=$(e -w simple endpoint hashkv) && echo \"$h\" && \
             [ $(echo \"$h\" | cut -d, -f2 | uniq | wc -l) = 1 ] && \
             e member remove {id:x} && sleep 3 && e alarm disarm"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `command` with a FAKE etcdctl that prints `answer`, and returns that program's calls.
    fn calls(command: &str, answer: &str) -> String {
        let seen = "$ETCDCTL_ENDPOINTS $ETCDCTL_CACERT $ETCDCTL_USER $ETCDCTL_PASSWORD $*";
        let fake = format!("etcdctl() {{ echo \"{seen}\" >&2; printf '{answer}'; }}");
        let script = format!("{fake}; sleep() {{ :; }}; {command}");
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        String::from_utf8(output.stderr).unwrap()
    }

    #[test]
    fn a_cure_uses_the_agents_files_and_does_not_contain_the_password() {
        let folder = tempfile::Builder::new().prefix("it's a").tempdir().unwrap();
        std::fs::write(folder.path().join("pw"), "two words\n").unwrap();
        let tables = serde_json::json!({
            "tls": {"ca": "/ca.pem"}, "auth": {"user": "root", "password_file": "pw"},
        });
        let etcdctl = serde_json::from_value::<Etcdctl>(tables).unwrap().in_folder(folder.path());
        let command = etcdctl.free_space(&["https://a:1".to_owned()]).unwrap();
        assert!(!command.contains("two words"));
        let calls = calls(&command, "\"Revision\" : 17\\n\"Revision\" : 18\\n");
        let compaction = "https://a:1 /ca.pem root two words compaction --physical 17\n";
        assert!(calls.contains(compaction) && calls.ends_with("alarm disarm\n"), "{calls}");
    }

    #[test]
    fn a_corrupt_member_is_removed_only_if_two_others_agree() {
        let others = ["a".to_owned(), "b".to_owned()];
        assert_eq!(Etcdctl::default().remove_corrupt(10, &others[..1]), None);
        let command = Etcdctl::default().remove_corrupt(10, &others).unwrap();
        assert!(calls(&command, "a, 1\\nb, 2\\n").ends_with("endpoint hashkv\n"));
        let cured = calls(&command, "a, 1\\nb, 1\\n");
        assert!(cured.contains("member remove a\n") && cured.ends_with("disarm\n"), "{cured}");
    }
}
