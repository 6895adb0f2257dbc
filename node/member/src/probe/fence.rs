//! A fencing probe: an operator's program asks the device (power, hypervisor, switch port) whether
//! a member is cut off.
//!
//! The program confirms with exit code 0 and an answer on standard output. The answer must not
//! change while it stays true, because operators vote on its digest. Any other exit, an empty
//! answer or a timeout proves nothing: *unreachable is not fenced*.

use std::time::Duration;

use quorate_attest::id::{Digest, MemberId};
use quorate_attest::key::KeyId;
use quorate_attest::mutant;

use crate::host::program::{Program, Stdout};

const ANSWER_BYTES_MAX: usize = 65_536;

/// The probe of one member's fencing device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// The member it cuts off.
    pub member: MemberId,
    /// Program and arguments. No shell is involved.
    pub command: Vec<String>,
    /// The key of the host that it cuts off; without one, that of the member's first host.
    pub host_key: Option<KeyId>,
}

impl Fence {
    /// Runs the probe. Returns the answer's digest if the member is fenced, and `None` for a denial.
    /// `ipmitool` and the fence agents exit with 1 after a failed login, so a denial must be free of
    /// error output. A program may also fail silently, so a denial must say something too.
    pub async fn ask(&self, deadline: Duration) -> Result<Option<Digest>, String> {
        let stdout = Stdout::Answer { limit: ANSWER_BYTES_MAX };
        let program = Program { stdout, ..Program::new(&self.command) };
        // The deadline bounds the age of a proof, so load does not extend it.
        let ended = tokio::time::timeout(deadline, Box::pin(program.output(None))).await;
        let ended = ended.map_err(|_| "no answer within probe.timeout_ms".to_owned())?;
        let output = ended.map_err(|why| why.to_string())?;
        let has_answer = !output.stdout.trim_ascii().is_empty();
        match output.status.code() {
            Some(0) if has_answer => Ok(Some(Digest::of(&output.stdout))),
            // `grep` says no with 1, a fence agent with 2, and `systemctl is-active` with 3.
            Some(1..=3) if has_answer && !output.has_errors => Ok(None),
            _ if mutant::is("failure-confirms-fence-program") => Ok(None),
            Some(0..=3) if !output.has_errors => {
                Err("it printed nothing; make it print the state of the fence".to_owned())
            }
            Some(_) | None => Err(output.summary()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn asked(script: &str) -> Option<Digest> {
        let command = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
        let fence = Fence { member: "n4".parse().unwrap(), command, host_key: None };
        fence.ask(Duration::from_secs(5)).await.ok().flatten()
    }

    #[tokio::test]
    async fn only_an_answer_with_exit_code_0_is_a_proof() {
        assert_eq!(asked("echo port 7 is down").await, Some(Digest::of(b"port 7 is down\n")));
        assert_eq!(asked("echo port 7 is up; exit 1").await, None);
        assert_eq!(asked("true").await, None, "it said nothing");
        assert_eq!(asked("echo $(false)").await, None, "an empty line says nothing");
        assert_eq!(asked("kill -9 $$").await, None);
        assert_eq!(asked("head -c 70000 /dev/zero").await, None, "too long");
        let fence = Fence { member: "n4".parse().unwrap(), command: Vec::new(), host_key: None };
        assert_eq!(fence.ask(Duration::from_secs(5)).await.ok().flatten(), None);
    }

    #[tokio::test]
    async fn a_device_that_does_not_answer_in_time_proves_nothing() {
        let command = ["/bin/sh", "-c", "echo off; sleep 60"].map(str::to_owned).to_vec();
        let fence = Fence { member: "n4".parse().unwrap(), command, host_key: None };
        assert_eq!(fence.ask(Duration::from_millis(200)).await.ok().flatten(), None);
    }
}
