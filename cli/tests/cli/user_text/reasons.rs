//! Reasons as people type and paste them.

use crate::support::site::Site;
use crate::support::text;

#[test]
fn a_reason_comes_back_as_it_was_typed() {
    let mut site = Site::new();
    let longest = "🔥д障".repeat(333) + ".";
    let reasons = [
        "approved by Jürgen – see “INC-7”",
        "n2 lost its disk.\r\n\n\tSee C:\\new and \\u{41}.",
        "- n2 lost its disk",
        "--force",
        &longest,
    ];
    for reason in reasons {
        site.json(&["automation", "pause", "--for", "1h", "--reason", reason]);
        let status = site.json(&["status"]);
        let pauses = status["pauses"].as_array().expect("pauses");
        assert!(pauses.iter().any(|pause| pause["reason"] == reason), "{status}");
        site.json(&["automation", "resume", "--reason", reason]);
        site.json(&["budget", "reset", "member:n1", "--reason", reason]);
    }

    let reason = format!("first\n\u{1b}[2Jsecond\n{longest}");
    let create = ["proposal", "create", "restart", "member:n1", "--confirm", "--reason", &reason];
    let opened = site.json(&create);
    assert_eq!(opened["proposal"]["reason"], reason);
    let id = opened["proposal"]["id"].as_str().expect("an id");
    let shown = site.quorate(&["proposal", "show", id]).good();
    let lines: Vec<&str> = shown.lines().skip_while(|it| !it.starts_with("reason")).collect();
    assert!(lines[0].ends_with("  first"), "{shown}");
    assert_eq!(lines[1].trim(), r"| \u{1b}[2Jsecond");
    assert_eq!(lines[2].trim(), format!("| {longest}"));
    site.json(&["override", "sign", "--rule", "storm", "--proposal", id, "--reason", &reason]);
    let vetoed = site.json(&["proposal", "veto", id, "--context", "ben", "--reason", &reason]);
    site.certified(vetoed["proposal"]["leafIndex"].as_str().expect("a leaf"));
    site.verified(&site.export(), &[]);

    let pause = |reason: &str| {
        site.quorate(&["-o", "json", "automation", "pause", "--for", "1h", "--reason", reason])
    };
    let error = pause(&"x".repeat(8_001)).refused(2, "BAD_ARGUMENT");
    assert!(error["message"].as_str().is_some_and(|it| it.contains("8000")), "{error}");
    // A forgotten reason must not turn a dry run into a real one.
    pause("--dry-run").refused(2, "BAD_ARGUMENT");

    site.guard();
    let config = site.prod().join("agent-n1/agent.toml");
    let hold = ["agent", "hold", "--config", text(&config), "--reason", &reason];
    site.wait("an agent that knows the log", |site| {
        (site.quorate(&hold).code == Some(0)).then_some(())
    });
    assert_eq!(site.json(&hold)["reason"], reason);
}
