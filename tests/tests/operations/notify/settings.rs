//! Invalid settings, and deployments that were created without the secrets.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use quorate_ops::files::notify::Secrets;
use quorate_tests::deployment::Options;
use quorate_tests::manual::transcript;

use super::{paste, secret, webhook};

#[test]
fn invalid_settings_name_the_key_and_never_the_secret() {
    let deployment = Options::of(3).build();
    let folder = &deployment.coordinators[&1].folder;
    let config = folder.join("coordinator.toml");
    let text = fs::read_to_string(&config).expect("a configuration");
    let check = |tables: &str| {
        fs::write(&config, format!("{text}\n{tables}")).expect("written");
        paste(&deployment, "o1", &format!("quorate coordinator run --check --config {config:?}"))
    };
    secret(&deployment, "plain.url", "http://example.org/s3cret");
    secret(&deployment, "two.key", "s3cret\ns3cret\n");
    secret(&deployment, "short.token", "s3cret");
    fs::write(folder.join("open.url"), "https://example.org/s3cret").expect("written");
    fs::set_permissions(folder.join("open.url"), fs::Permissions::from_mode(0o644)).expect("set");
    let sink = |keys: &str| format!("[notify.sinks.x]\n{}", keys.replace("; ", "\n"));
    for (tables, expected) in [
        (webhook("x", "http://example.org/"), "loopback only"),
        (webhook("x", "http://127.0.0.1.example.org/"), "loopback only"),
        (webhook("x", "http://ana:s3cret@127.0.0.1/"), "url_file"),
        (webhook("x", "example.org"), "the URL is invalid"),
        (webhook("x", "https://example.org/") + "ca = 'missing.pem'", "missing.pem"),
        (webhook("x", "http://[::1]/") + "topics = ['votes']", "draft, proposal"),
        (webhook("x", "http://[::1]/") + "secret_file = 'short.token'", "24 to 64 bytes"),
        (webhook("'a b'", "http://localhost/"), "lower-case"),
        (sink("type = 'slack'; url = 'https://example.org/s3cret'"), "takes no `url`"),
        (sink("type = 'slack'; url_file = 'plain.url'"), "loopback only"),
        (sink("type = 'slack'; url_file = 'open.url'"), "chmod"),
        (sink("type = 'pagerduty'; routing_key = 's3cret'"), "routing_key_file"),
        (sink("type = 'pagerduty'; routing_key_file = 'two.key'"), "one line"),
        (sink("type = 'exec'; command = ['page']"), "not an executable"),
        (sink("type = 'mail'"), "webhook, slack, pagerduty or exec"),
        ("[alertmanager]\ntoken_file = 'short.token'".to_owned(), "at least 16"),
    ] {
        let output = check(&tables);
        let said = transcript(&output);
        assert_eq!(output.status.code(), Some(2), "{tables}\n{said}");
        assert!(said.contains(expected) && !said.contains("s3cret"), "{tables}\n{said}");
    }

    for name in ["webhook.pem", "alertmanager.token"] {
        fs::remove_file(folder.join(name)).expect("init wrote it");
    }
    assert!(check("").status.success(), "neither file is required");
    let hook = webhook("x", "http://127.0.0.1/");
    assert!(transcript(&check(&hook)).contains("`quorate up` creates"));
    let create = || Secrets::generate().and_then(|it| it.write(folder)).expect("secrets").len();
    assert_eq!((create(), create()), (2, 0));
    assert!(check(&hook).status.success());

    // The examples that `init` writes are valid once their files exist.
    secret(&deployment, "slack.url", "http://127.0.0.1/fake");
    secret(&deployment, "pagerduty.key", "fake");
    let examples = text.lines().filter_map(|line| line.strip_prefix("#   "));
    let examples =
        examples.collect::<Vec<_>>().join("\n").replace("/usr/local/bin/page", "/bin/sh");
    // This host may have no root certificates.
    let output = check(
        &examples
            .replace("\nurl = ", "\nca = 'ca.pem'\nurl = ")
            .replace("\nrouting_key_file", "\nca = 'ca.pem'\nrouting_key_file"),
    );
    assert!(
        examples.matches("[notify.sinks.").count() == 4 && output.status.success(),
        "{output:?}"
    );
}
