//! Charters, notes, keys and playbooks as editors, mail and chat leave them.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{quorate, text};

const PLAYBOOK: &str = include_str!("../../../deploy/playbooks/s35-node-crash.toml");

/// Returns `text` in forms that keep its meaning in every kind of file.
fn saved_forms(text: &str) -> Vec<Vec<u8>> {
    let crlf = text.replace('\n', "\r\n");
    let utf16 = format!("\u{feff}{crlf}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let utf8 = [
        format!("\u{feff}{text}"),
        format!("\n{text}\n\n"),
        format!("```\n{text}```\n"),
        text.trim_end().to_owned(),
        text.replace('\n', " \t\n"),
        text.replace('\n', "\r"),
        crlf,
    ];
    utf8.map(String::into_bytes).into_iter().chain([utf16]).collect()
}

fn init(directory: &Path, playbook: &[u8]) -> PathBuf {
    let (prod, file) = (directory.join("prod"), directory.join("crash.txt"));
    fs::write(&file, playbook).expect("written");
    let flags = ["--network", "q.org", "--cluster", "kv", "--members", "n1, n2, n3"];
    quorate(&[&["init", text(&prod), "--playbook", text(&file)][..], &flags].concat()).good();
    prod
}

#[test]
fn saving_a_charter_differently_does_not_change_what_is_signed() {
    let directory = tempfile::tempdir().expect("a directory");
    let prod = init(directory.path(), PLAYBOOK.as_bytes());
    let sign = |bytes: &[u8], operator: &str| {
        let (file, key) = (prod.join("input"), prod.join(format!("operators/{operator}/key.pem")));
        fs::write(&file, bytes).expect("written");
        quorate(&["sign", "--out", "-", "--key", text(&key), text(&file)]).good()
    };
    let leaf = fs::read_to_string(prod.join("charter.leaf")).expect("read");
    let bare = format!("{}\n", leaf.split_once("\n\n").expect("a note").0);
    let once = sign(bare.as_bytes(), "ana");
    let twice = sign(once.as_bytes(), "ben");
    for (input, operator, expected) in [(&bare, "ana", &once), (&once, "ben", &twice)] {
        let quoted: String = input.lines().flat_map(|line| ["> ", line, "\n"]).collect();
        let pasted = [quoted, input.replace('\n', "\n\n    "), input.replace(' ', "\u{a0}")];
        for form in saved_forms(input).into_iter().chain(pasted.map(String::into_bytes)) {
            assert_eq!(&sign(&form, operator), expected, "{:?}", String::from_utf8_lossy(&form));
        }
    }
}

#[test]
fn daemons_accept_every_file_however_it_was_saved() {
    let directory = tempfile::tempdir().expect("a directory");
    let prod = init(directory.path(), PLAYBOOK.as_bytes());
    for (daemon, folder, own) in [
        ("coordinator", "coordinator-1", &["coordinator.toml", "cosign.pem"][..]),
        ("agent", "agent-n1", &["agent.toml", "vote.pem", "playbooks/crash.txt.toml"]),
    ] {
        let names = own.iter().chain(&["charter.leaf", "tls.pem", "tls.key", "ca.pem"]);
        let files = names.map(|name| prod.join(folder).join(name));
        let files: Vec<_> = files
            .map(|path| (saved_forms(&fs::read_to_string(&path).expect("read")), path))
            .collect();
        for form in 0..saved_forms("").len() {
            for (forms, path) in &files {
                fs::write(path, &forms[form]).expect("written");
            }
            let checked =
                quorate(&[daemon, "run", "--check", "--config", text(&files[0].1)]).good();
            assert!(!checked.contains("pins the playbook"), "form {form}: {checked}");
        }
    }
}

#[test]
fn a_title_may_be_in_any_language_but_has_no_control_characters() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("playbook.toml");
    let old = PLAYBOOK.lines().find(|line| line.starts_with("title")).expect("a title");
    let list = |title: &str| {
        fs::write(&file, PLAYBOOK.replace(old, &format!("title = \"{title}\""))).expect("written");
        quorate(&["playbook", "check", text(&file), "-o", "json"])
    };
    for title in ["Zoë’s node", "خرابی گره\u{200c}ها", &"障".repeat(256)] {
        let page: serde_json::Value = serde_json::from_str(&list(title).good()).expect("JSON");
        assert_eq!(page["playbooks"][0]["title"], title);
    }
    for (title, cause) in [(r"a\u202eb", "U+202E"), (r"a\nb", "U+000A"), (&"x".repeat(257), "256")]
    {
        let error = list(title).refused(3, "VERIFICATION_FAILED");
        assert!(error["message"].to_string().contains(cause), "{error}");
    }
}
