//! An operator's key in `ssh-agent`, used through the SSH agent protocol.

use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use quorate_attest::key::{SignRefused, SigningKey, StatementText, VerifierKey};

use crate::failure::{Failure, LocalReason};
use crate::files::ssh_key;

/// The environment variable that names the agent's socket.
const SOCKET: &str = "SSH_AUTH_SOCK";
/// The largest message that OpenSSH's agent accepts or sends.
const MESSAGE_BYTES_MAX: usize = 256 * 1024;
/// The time for one answer. The agent may ask its user for confirmation.
const TIMEOUT: Duration = Duration::from_secs(120);

const REQUEST_IDENTITIES: u8 = 11;
const IDENTITIES_ANSWER: u8 = 12;
const SIGN_REQUEST: u8 = 13;
const SIGN_RESPONSE: u8 = 14;

/// A key that the agent held when it was opened.
pub(super) struct AgentKey {
    socket: PathBuf,
    key: VerifierKey,
}

impl AgentKey {
    /// Checks that the agent holds `key`, so that a command fails before it prompts or records.
    pub(super) fn open(key: &VerifierKey) -> Result<Self, SignRefused> {
        let socket =
            std::env::var_os(SOCKET).filter(|value| !value.is_empty()).ok_or_else(|| {
                failed(
                    key,
                    &format!("{SOCKET} is not set"),
                    "start an agent with `eval \"$(ssh-agent)\"`, and add the key with `ssh-add`",
                )
            })?;
        let agent = Self { socket: socket.into(), key: key.clone() };
        let listed = agent.call(&[REQUEST_IDENTITIES])?;
        let blob = ssh_key::blob(key.public());
        let is_held = listed.first() == Some(&IDENTITIES_ANSWER)
            && listed.windows(blob.len()).any(|window| window == blob);
        if is_held {
            return Ok(agent);
        }
        Err(failed(
            key,
            "the agent does not hold this key, or is locked",
            "add the key with `ssh-add FILE`, or unlock the agent with `ssh-add -X`",
        ))
    }

    fn call(&self, request: &[u8]) -> Result<Vec<u8>, SignRefused> {
        self.exchange(request).map_err(|error| {
            failed(
                &self.key,
                &format!("no answer from {}: {error}", self.socket.display()),
                &format!("check {SOCKET} with `ssh-add -l`"),
            )
        })
    }

    fn exchange(&self, request: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        stream.write_all(&framed(request))?;
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
        if length > MESSAGE_BYTES_MAX {
            return Err(io::Error::other("the answer is too long for an SSH agent"));
        }
        let mut answer = vec![0; length];
        stream.read_exact(&mut answer)?;
        Ok(answer)
    }
}

impl SigningKey for AgentKey {
    fn vkey(&self) -> &VerifierKey {
        &self.key
    }

    /// Returns the agent's signature, after verifying it.
    fn signature(&self, text: StatementText<'_>) -> Result<[u8; 64], SignRefused> {
        let text = text.as_bytes();
        let (blob, no_flags) = (ssh_key::blob(self.key.public()), [0; 4]);
        let request = [&[SIGN_REQUEST][..], &framed(&blob), &framed(text), &no_flags].concat();
        if request.len() > MESSAGE_BYTES_MAX {
            let why = format!(
                "the statement has {} bytes, and the agent takes at most {MESSAGE_BYTES_MAX}",
                text.len()
            );
            return Err(failed(&self.key, &why, "have operators with key files sign it"));
        }
        let answer = self.call(&request)?;
        if answer.first() != Some(&SIGN_RESPONSE) {
            return Err(failed(
                &self.key,
                "the agent refused",
                "run the command again and confirm the agent's prompt; `ssh-add -l` lists its keys",
            ));
        }
        // The signature's 64 bytes end the answer (RFC 8709, section 6).
        let signature = answer.last_chunk().filter(|it| self.key.public().has_signed(text, it));
        signature.copied().ok_or_else(|| {
            failed(
                &self.key,
                "the agent's signature does not verify",
                "use an agent that makes plain Ed25519 signatures, such as OpenSSH's",
            )
        })
    }
}

/// Prefixes `bytes` with their length. The caller limits it.
fn framed(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes()[..], bytes].concat()
}

fn failed(key: &VerifierKey, why: &str, help: &str) -> SignRefused {
    let message = format!("cannot sign as {} with ssh-agent: {why}", key.name());
    SignRefused::new(message, help.to_owned())
}

impl From<SignRefused> for Failure {
    fn from(refused: SignRefused) -> Self {
        Self::local(LocalReason::SshAgentFailed, refused.message).help(refused.help)
    }
}

#[cfg(test)]
mod tests {
    use quorate_attest::host_permit::HostPermit;
    use quorate_attest::id::Nonce;
    use quorate_world::{World, note_signer};

    use super::*;
    use crate::signing::Signer;

    #[test]
    fn an_agent_that_does_not_answer_fails_the_signature() {
        let folder = tempfile::tempdir().unwrap();
        let key = note_signer("operator", "ana").vkey().clone();
        let key = Box::new(AgentKey { socket: folder.path().join("missing"), key });
        let signer = Signer { key, path: folder.path().join("key.pem"), is_in_agent: true };
        let permit = HostPermit::new(World::new().origin(), Nonce::from_bytes([1; 16]), false);
        let failure = signer.sign(permit).unwrap_err();
        assert_eq!(failure.reason, "SSH_AGENT_FAILED");
        assert_eq!(failure.help.as_deref(), Some("check SSH_AUTH_SOCK with `ssh-add -l`"));
    }
}
