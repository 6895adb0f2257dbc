//! Notifications and drafts, with real coordinators and local fakes of the receiving services.

mod alarms;
mod backups;
mod certificates;
mod drafts;
mod events;
mod fake;
mod manual;
mod outage;
mod settings;
mod sinks;

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use quorate_harness::process::isolated;
use quorate_tests::binary;
use quorate_tests::deployment::Deployment;
use serde_json::{Value, json};

/// Long enough for a loaded machine.
const WITHIN: Duration = Duration::from_secs(120);

/// Appends `tables` to every coordinator's configuration.
fn configure(deployment: &Deployment, tables: &str) {
    for coordinator in deployment.coordinators.values() {
        let path = coordinator.folder.join("coordinator.toml");
        let text = std::fs::read_to_string(&path).expect("a configuration");
        std::fs::write(path, format!("{text}\n{tables}\n")).expect("written");
    }
}

/// Starts everything, the coordinators first: on a loaded machine they elect sooner alone.
async fn start(deployment: &mut Deployment) {
    deployment.start_coordinators();
    let answers = || paste(deployment, "o1", "quorate charter show").status.success();
    quorate_tests::wait::until_true("the coordinators answer", WITHIN, answers).await;
    deployment.start_members();
    deployment.start_agents();
}

fn webhook(name: &str, url: &str) -> String {
    format!("[notify.sinks.{name}]\ntype = \"webhook\"\nurl = \"{url}\"\n")
}

/// Gives every coordinator a secret file.
fn secret(deployment: &Deployment, name: &str, text: &str) {
    for coordinator in deployment.coordinators.values() {
        let path = coordinator.folder.join(name);
        quorate_platform::key_file::create_secret(&path, text.as_bytes()).expect("written");
    }
}

fn shipped(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/playbooks").join(file)
}

/// Writes a copy of `s35` that only operators open, with `more` at its end.
fn by_hand(folder: &Path, more: &str) -> PathBuf {
    let text = std::fs::read_to_string(shipped("s35-node-crash.toml")).expect("a playbook");
    let path = folder.join("s35.toml");
    std::fs::write(&path, text.replace("automatic = true", "automatic = false") + more)
        .expect("written");
    path
}

/// Pastes `line` into an operator's shell.
fn paste(deployment: &Deployment, operator: &str, line: &str) -> Output {
    let script = format!("quorate() {{ \"$PROGRAM\" \"$@\"; }}; {line}");
    isolated("sh")
        .args(["-c", &script])
        .env("PROGRAM", binary::quorate())
        .env("QUORATE_CONFIG", deployment.root.join("config.toml"))
        .env("QUORATE_CONTEXT", operator)
        .stdin(Stdio::null())
        .output()
        .expect("a shell")
}

/// Pastes a line that must work, and returns all that it prints.
fn run(deployment: &Deployment, operator: &str, line: &str) -> String {
    let output = paste(deployment, operator, line);
    let said = quorate_tests::manual::transcript(&output);
    assert!(output.status.success(), "{line}: {}\n{said}", output.status);
    said
}

fn json_of(deployment: &Deployment, line: &str) -> Value {
    let output = paste(deployment, "o1", &format!("{line} -o json"));
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

fn command_of(event: &Value) -> &str {
    event["data"]["command"].as_str().expect("a command")
}

/// Builds a post of Alertmanager with one alert.
fn alert(status: &str, labels: &Value, starts: &str, summary: &str) -> Value {
    json!({"version": "4", "status": status, "routeLabels": null, "alerts": [{
        "status": status, "labels": labels, "annotations": {"summary": summary},
        "startsAt": starts, "endsAt": "0001-01-01T00:00:00Z", "generatorURL": "",
    }]})
}

/// An HTTPS client that trusts the deployment, with the certificate in the folder `identity`.
fn https(deployment: &Deployment, identity: Option<&Path>) -> reqwest::Client {
    use quorate_platform::tls::{certificates, private_key};
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(certificates(&deployment.root.join("ca.pem")).expect("a CA"));
    let provider = quorate_platform::tls::provider();
    let builder = rustls::ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().expect("versions");
    let builder = builder.with_root_certificates(roots);
    let tls = match identity {
        None => builder.with_no_client_auth(),
        Some(folder) => {
            let chain = certificates(&folder.join("tls.pem")).expect("a certificate");
            let key = private_key(&folder.join("tls.key")).expect("a key");
            builder.with_client_auth_cert(chain, key).expect("a pair")
        }
    };
    reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy().build().expect("a client")
}

fn url(deployment: &Deployment, coordinator: u64, path: &str) -> String {
    format!("https://{}{path}", deployment.coordinators[&coordinator].endpoint.address)
}

fn token(deployment: &Deployment) -> String {
    let path = deployment.coordinators[&1].folder.join("alertmanager.token");
    std::fs::read_to_string(path).expect("init wrote a token").trim().to_owned()
}

async fn answer(request: reqwest::RequestBuilder) -> (u16, String) {
    let response = request.send().await.expect("an answer");
    (response.status().as_u16(), response.text().await.expect("a body"))
}

/// Posts with the bearer token, and like Alertmanager repeats after a 503.
async fn post(deployment: &Deployment, coordinator: u64, body: &Value) -> (u16, String) {
    let (client, url) =
        (https(deployment, None), url(deployment, coordinator, "/api/v1/alertmanager"));
    quorate_tests::wait::until("an answer other than 503", WITHIN, async || {
        let request = client.post(&url).bearer_auth(token(deployment)).body(body.to_string());
        Some(answer(request).await).filter(|(status, _)| *status != 503)
    })
    .await
}

async fn metrics(deployment: &Deployment, coordinator: u64) -> String {
    let client = https(deployment, Some(&deployment.root.join("reader")));
    answer(client.get(url(deployment, coordinator, "/metrics"))).await.1
}
