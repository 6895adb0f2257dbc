//! Real Prometheus with the shipped configuration, and the dashboard's queries against it.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::deployment::Deployment;
use quorate_harness::ports;
use quorate_harness::process::Daemon;
use serde_json::Value;

use super::{Site, add_sink, connect, eventually, exchange, read, shipped, stdout};

/// Prometheus, scraping one deployment.
pub(super) struct Prometheus {
    _daemon: Daemon,
    port: u16,
    /// The copy of `deploy/monitoring`.
    pub(super) folder: PathBuf,
}

impl Prometheus {
    /// Copies the shipped files into `place`, changes only their ports, and starts Prometheus.
    /// Alerts go to the port `alertmanager`, or nowhere.
    pub(super) fn start(deployment: &Deployment, place: &Path, alertmanager: Option<u16>) -> Self {
        let folder = place.join("monitoring");
        std::fs::create_dir(&folder).expect("a directory");
        for file in std::fs::read_dir(shipped("deploy/monitoring")).expect("the folder") {
            let file = file.expect("a file");
            let mut text = read(&file.path());
            for at in 0..9 {
                let port = deployment.port() + at;
                text = text.replace(&format!(":{}", 7700 + at), &format!(":{port}"));
            }
            if file.file_name() == "alertmanagers.yml" {
                let moved = alertmanager.map(|port| text.replace(":9093", &format!(":{port}")));
                text = moved.unwrap_or_else(|| "[]".to_owned());
            }
            std::fs::write(folder.join(file.file_name()), text).expect("a copy");
        }
        std::os::unix::fs::symlink(deployment.path("reader"), folder.join("reader"))
            .expect("a link");
        let port = ports::block(1);
        let mut command = Command::new("prometheus");
        command.current_dir(place).arg("--config.file=monitoring/prometheus.yml");
        command
            .args(["--storage.tsdb.path=tsdb", &format!("--web.listen-address=127.0.0.1:{port}")]);
        let daemon = Daemon::spawn(&mut command, &place.join("prometheus.log"));
        Self { _daemon: daemon.expect("Prometheus is installed"), port, folder }
    }

    fn api(&self, path: &str) -> Result<Value, String> {
        let (_, body) = exchange(connect(self.port)?, &format!("/api/v1/{path}"))?;
        let answer: Value = serde_json::from_str(&body).unwrap_or_default();
        if answer["status"] == "success" { Ok(answer["data"].clone()) } else { Err(body) }
    }

    /// Returns the series that an expression has now.
    pub(super) fn query(&self, expression: &str) -> Result<Vec<Value>, String> {
        let mut path = String::from("query?query=");
        expression.bytes().for_each(|byte| write!(path, "%{byte:02X}").expect("a string"));
        Ok(self.api(&path)?["result"].as_array().cloned().unwrap_or_default())
    }

    /// Waits until an expression has `count` series.
    #[track_caller]
    pub(super) fn expect(&self, expression: &str, count: usize) {
        eventually(|| match self.query(expression)? {
            series if series.len() == count => Ok(()),
            series => Err(format!("{expression}: {series:?}\n{:?}", self.api("targets"))),
        });
    }
}

#[test]
#[ignore = "needs Prometheus and promtool"]
fn every_dashboard_query_has_data_and_a_healthy_deployment_has_no_alert() {
    let mut site = Site::start();
    // The notification panel needs a sink.
    add_sink(&mut site.deployment, "type = \"exec\"\ncommand = [\"/bin/cat\"]");
    let prometheus = Prometheus::start(&site.deployment, site.place.path(), None);
    prometheus.expect(r#"up{job="quorate-coordinator"} == 1"#, 3);
    prometheus.expect(r#"up{job="quorate-agent"} == 1"#, 3);

    let dashboard = read(&shipped("deploy/monitoring/dashboard.json"));
    let dashboard: Value = serde_json::from_str(&dashboard).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    let mut queries: Vec<&str> = targets.map(|it| it["expr"].as_str().expect("a query")).collect();
    assert!(queries.len() > 25, "{queries:?}");
    let variable = dashboard["templating"]["list"][1]["query"].as_str().expect("a query");
    let inner = variable.strip_prefix("label_values(").and_then(|it| it.strip_suffix(", cluster)"));
    let clusters = format!(r#"{}{{cluster="kv"}}"#, inner.expect("the label's values"));
    queries.push(&clusters);
    for query in queries {
        let query = query.replace("$cluster", "kv").replace("$__rate_interval", "5m");
        eventually(|| prometheus.query(&query)?.pop().ok_or(format!("no data: {query}")));
    }

    // The restarts above and a loaded disk may raise these two.
    prometheus.expect(r#"ALERTS{alertname!~"QuorateFsyncSlow|QuorateLeaderFlapping"}"#, 0);
    let groups = eventually(|| prometheus.api("rules"));
    for rule in groups["groups"][0]["rules"].as_array().expect("rules") {
        assert_eq!(rule["health"], "ok", "{rule}");
    }

    for page in [site.get(1, "/metrics"), site.agent(1, Some("reader"), "/metrics")] {
        let path = site.place.path().join("page");
        std::fs::write(&path, page.expect("metrics").1).expect("a file");
        let page = std::fs::File::open(path).expect("the file");
        stdout(Command::new("promtool").args(["check", "metrics"]).stdin(page));
    }
}
