//! A real S3 service: SeaweedFS (`weed`) on loopback, with one bucket and one pair of keys.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::process::Daemon;
use crate::{ports, wait_until};

/// The name of the bucket.
pub const BUCKET: &str = "backups";
/// The keys of a throwaway service.
const KEYS: (&str, &str) = ("quorate", "for-tests-only");

/// The service. Dropping it kills it.
#[derive(Debug)]
pub struct S3 {
    _server: Daemon,
    /// Its URL.
    pub endpoint: String,
    /// An AWS credentials file with its keys.
    pub credentials: PathBuf,
}

impl S3 {
    /// Starts it in the existing directory `dir`, and waits until it stores an object.
    #[must_use]
    pub fn start(dir: &Path) -> Self {
        let dir = dir.canonicalize().expect("an existing directory");
        let ((id, secret), first) = (KEYS, ports::block(8));
        let identities = serde_json::json!({"identities": [{
            "name": id,
            "credentials": [{"accessKey": id, "secretKey": secret}],
            "actions": ["Admin", "Read", "List", "Write"],
        }]});
        std::fs::write(dir.join("s3.json"), identities.to_string()).expect("a configuration");
        let credentials = dir.join("credentials");
        let text =
            format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
        std::fs::write(&credentials, text).expect("the credentials");
        std::fs::set_permissions(&credentials, std::fs::Permissions::from_mode(0o600))
            .expect("0600");
        let mut command = Command::new("weed");
        command.current_dir(&dir).args(["server", "-dir=.", "-ip=127.0.0.1", "-s3"]);
        command.args(["-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        command.args(["-volume.max=100", "-master.volumeSizeLimitMB=1024"]);
        for (part, port) in ["s3", "master", "volume", "filer"].iter().zip((first..).step_by(2)) {
            command.arg(format!("-{part}.port={port}"));
            command.arg(format!("-{part}.port.grpc={}", port + 1));
        }
        let server = Daemon::spawn(&mut command, &dir.join("weed.log")).expect("weed is installed");
        let this =
            Self { _server: server, endpoint: format!("http://127.0.0.1:{first}"), credentials };
        let put = |key: &str, body: &str| {
            let mut curl = this.curl(key);
            curl.args(["--max-time", "20", "--request", "PUT", "--data-binary", body]);
            curl.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|it| it.success())
        };
        wait_until("S3 stores an object", Duration::from_secs(180), || {
            put("", "");
            put("/ready", "yes")
        });
        this
    }

    /// Builds a signed `curl` request for `key`, which starts with a slash.
    #[must_use]
    pub fn curl(&self, key: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*"]);
        curl.args([
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "--user",
            &format!("{}:{}", KEYS.0, KEYS.1),
        ]);
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.arg(format!("{}/{BUCKET}{key}", self.endpoint));
        curl
    }
}
