//! The files that carry an emergency permit from the operators to the gate and on to the log.
//!
//! `permit-<nonce>.offered` is written by `quorate submit`. The gate that holds the nonce
//! verifies it and renames it to `permit-<nonce>.used` before it starts its member. The agent
//! submits every used permit and deletes it once the coordinators have logged it. No file starts
//! anything without the nonce in a waiting gate's memory.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_attest::id::Nonce;
use quorate_attest::operator_statement::Override;
use quorate_attest::signed::Signed;
use quorate_member::host::durable;
use quorate_platform::{file, timer};
use quorate_proto::client::Client;
use quorate_proto::error_code::Retry;
use quorate_proto::pb::v1::SubmitOverrideRequest;

const BYTES_MAX: u64 = 32 << 10;
/// The interval at which the agent looks for used permits.
const LOOK: Duration = Duration::from_secs(5);

/// The permit files in one agent's data directory.
#[derive(Debug, Clone)]
pub struct PermitFiles {
    data_dir: PathBuf,
}

impl PermitFiles {
    /// Opens the permit files of the agent whose data directory is `data_dir`.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned() }
    }

    /// Offers a permit to the gate that holds its nonce.
    pub fn offer(&self, permit: &Signed<Override>) -> io::Result<()> {
        let nonce = permit.statement.nonce;
        let draft = self.path(nonce, "draft");
        durable::replace(&draft, &permit.to_bytes())?;
        // Root may write it and the agent's user must read it. It is no secret.
        fs::set_permissions(&draft, fs::Permissions::from_mode(0o644))?;
        fs::rename(draft, self.path(nonce, "offered"))
    }

    /// Tells whether the permit for `nonce` is still waiting for its gate.
    #[must_use]
    pub fn is_offered(&self, nonce: Nonce) -> bool {
        self.path(nonce, "offered").exists()
    }

    /// Takes an offer back. Returns false if the gate has used the permit.
    pub fn withdraw(&self, nonce: Nonce) -> io::Result<bool> {
        match fs::remove_file(self.path(nonce, "offered")) {
            Ok(()) => Ok(true),
            Err(gone) if gone.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(why) => Err(why),
        }
    }

    /// Reads the permit offered for `nonce`, unverified.
    pub(crate) fn offered(&self, nonce: Nonce) -> io::Result<Option<Signed<Override>>> {
        let bytes = file::read_optional(self.path(nonce, "offered"), BYTES_MAX)?;
        bytes.map(|bytes| Signed::parse(&bytes).map_err(io::Error::other)).transpose()
    }

    /// Durably marks the permit for `nonce` as used, so that it will be logged.
    pub(crate) fn mark_used(&self, nonce: Nonce) -> io::Result<()> {
        fs::rename(self.path(nonce, "offered"), self.path(nonce, "used"))?;
        quorate_platform::file::sync_directory(&self.data_dir)
    }

    fn used(&self) -> io::Result<Vec<PathBuf>> {
        let mut used = Vec::new();
        for entry in fs::read_dir(&self.data_dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name.starts_with("permit-") && name.ends_with(".used") {
                used.push(entry.path());
            }
        }
        Ok(used)
    }

    fn path(&self, nonce: Nonce, state: &str) -> PathBuf {
        self.data_dir.join(format!("permit-{nonce}.{state}"))
    }
}

/// Submits used permits to the coordinators until the future is dropped.
pub(crate) async fn log_permits(files: PermitFiles, client: Client) {
    loop {
        for path in files.used().unwrap_or_default() {
            if let Err(why) = log_permit(&path, &client).await {
                tracing::warn!(path = %path.display(), %why, "a used permit is not logged yet");
            }
        }
        timer::pause(LOOK).await;
    }
}

async fn log_permit(path: &Path, client: &Client) -> io::Result<()> {
    let Some(note) = file::read_optional(path, BYTES_MAX)? else { return Ok(()) };
    let request = SubmitOverrideRequest { note, ..SubmitOverrideRequest::default() };
    match client.submit_override(request).await {
        Ok(response) => {
            let leaf = response.leaf_index;
            tracing::warn!(leaf, "logged the emergency permit on which this member started");
            fs::remove_file(path)
        }
        Err(why) if why.problem().is_some_and(|it| it.code().retry() == Retry::Never) => {
            let kept = path.with_extension("refused");
            tracing::error!(
                %why, kept = %kept.display(),
                "the coordinators refuse to log a used permit; keep the file as evidence"
            );
            fs::rename(path, kept)
        }
        Err(why) => {
            tracing::debug!(%why, "no coordinator has logged the used permit yet");
            Ok(())
        }
    }
}
