//! The command of a unit, from files below a temporary root.

use super::*;

const GATE: &str = "ExecStart=\nExecStart=/usr/bin/quorate gate --unit kv-a@x-y.service --";

/// Returns the words that the gate would run for a unit with these files. `->` makes a link.
fn command(files: &[(&str, &str)]) -> Result<String, String> {
    let root = tempfile::tempdir().unwrap();
    let own = [
        ("lib/kv-a@.service", "ExecStart=/packaged"),
        ("etc/kv-a@x-y.service.d/quorate-gate.conf", GATE),
    ];
    for (name, text) in [&own, files].concat() {
        let path = root.path().join(name.replacen('/', "/systemd/system/", 1));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match text.strip_prefix("->") {
            Some(target) => std::os::unix::fs::symlink(target, path).unwrap(),
            None => fs::write(path, format!("[Service]\n{text}\n")).unwrap(),
        }
    }
    let variables = [("ONE", "'one'"), ("TWO", "'two two' too"), ("NONE", "")];
    let variables = variables.map(|(name, value)| (name.into(), value.into()));
    let config = root.path().join("etc/quorate/agent/agent.toml");
    let launch = own_command(&config, "kv-a@x-y.service", variables)?;
    Ok(launch.command.join("|".as_ref()).into_string().unwrap())
}

#[test]
fn a_command_line_is_read_as_systemd_reads_it_or_refused() {
    for (line, expected) in [
        ("-/a \\\n# remark\n --b=\"c d\" 'e'f", Ok("/a|--b=c d|ef")),
        (r#"/a \x41\101\u00e4\s\t\\\" \d \; ";" ;"#, Ok("/a|AAä \t\\\"|\\d|;|;")),
        ("/a ${ONE} ${TWO} ${NONE}", Ok("/a|'one'|'two two' too|")),
        ("/a $ONE $TWO $NONE $UNSET", Ok("/a|one|two two|too")),
        ("/a x$ONE $$ONE $${ONE} ${ONE:-b} ${ONE", Ok("/a|x$ONE|$ONE|${ONE}|${ONE:-b}|${ONE")),
        (":/a $ONE ${ONE}", Ok("/a|$ONE|${ONE}")),
        ("/%p %i %I %j %f %N %S 9%% 9%", Ok("/kv-a|x-y|x/y|a|/x/y|kv-a@x-y|/var/lib|9%|9%")),
        ("/usr/bin/quorate gate -- /a b", Ok("/a|b")),
        ("/a gate -- b", Ok("/a|gate|--|b")),
        ("/a %z", Err("does not know %z")),
        ("/a 'b", Err("not closed")),
        (r"/a \xff", Err("beyond ASCII")),
        ("/a ; /b", Err("exactly one")),
        ("@/a b", Err("cannot keep the @")),
        ("+/a", Err("other privileges")),
        ("no-such-program", Err("not found")),
    ] {
        let found = command(&[("etc/kv-a@x-y.service", &format!("ExecStart={line}"))]);
        match expected {
            Ok(words) => assert_eq!(found.as_deref(), Ok(words), "{line}"),
            Err(part) => assert!(found.as_ref().unwrap_err().contains(part), "{line}: {found:?}"),
        }
    }
}

#[test]
fn drop_ins_apply_in_systemds_order() {
    let [a, b] = ["ExecStart=\nExecStart=/a", "ExecStart=\nExecStart=/b"];
    for (files, expected) in [
        (&[][..], "/packaged"),
        (&[("etc/kv-a@.service", a)], "/a"),
        (&[("etc/kv-a@.service.d/1.conf", a), ("lib/kv-a@x-y.service.d/2.conf", b)], "/b"),
        (&[("etc/kv-a@.service.d/1.conf", a), ("lib/kv-a@x-y.service.d/1.conf", b)], "/a"),
        (&[("run/kv-.service.d/1.conf", a), ("etc/service.d/1.conf", b)], "/a"),
        (&[("lib/service.d/1.conf", a), ("etc/service.d/1.conf", "->/dev/null")], "/packaged"),
        (&[("etc/db@.service", "->kv-a@.service"), ("etc/db@x-y.service.d/1.conf", a)], "/a"),
        (&[("etc/service.d/1.conf.off", a), ("etc/service.d/.1.conf", b)], "/packaged"),
        (&[("etc/service.d/1.conf", "[Unit]\nExecStart=/a")], "/packaged"),
    ] {
        assert_eq!(command(files).as_deref(), Ok(expected), "{files:?}");
    }
    assert!(command(&[("etc/kv-a@x-y.service", "->/dev/null")]).unwrap_err().contains("unmask"));
}

#[test]
fn a_comment_may_be_in_any_encoding() {
    let root = tempfile::tempdir().unwrap();
    let units = root.path().join("etc/systemd/system");
    fs::create_dir_all(&units).unwrap();
    fs::write(units.join("kv.service"), b"[Service]\n# gr\xf6\xdfer\nExecStart=/kv\n").unwrap();
    let config = root.path().join("etc/quorate/agent/agent.toml");
    assert_eq!(own_command(&config, "kv.service", []).unwrap().command, ["/kv"]);
}
