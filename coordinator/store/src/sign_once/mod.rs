//! The sign-once store, which makes each signature durable before releasing it.
//!
//! It never signs two roots at one size, a head that does not extend the last one, or both a
//! refusal of a decision and a head with that decision unresolved (*sign-once*, *log-append-only*).
//! It owns the signing key, so nothing can sign around it.
//!
//! Check and write are one transaction. After a crash, a committed signature is returned again and
//! an uncommitted one was never released. The file is in no snapshot or backup: a coordinator whose
//! file is rolled back is Byzantine.

mod file;
mod record;
mod rules;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_attest::checkpoint::Checkpoint;
use quorate_attest::cosignature::Cosignature;
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::CosignTime;
use quorate_attest::note::SignatureLine;
use quorate_attest::number::LeafIndex;
use quorate_attest::refusal::Refusal;
use quorate_attest::signed::Signed;
use tokio::sync::{mpsc, oneshot};

pub(crate) use file::create_tables;
pub use file::{SignOnceError, SignOnceFile};
pub use record::{ForkEvidence, RefusedLeaf, SignedHead};
pub use rules::SignRefused;

use self::rules::Dates;
use crate::disk::StoreFile;
use crate::fault::{Fault, FaultCell};
use crate::leaves::LeavesView;
use crate::writer::{WorkerHandle, WriterMode, simulated_fsync};

/// A head to cosign.
#[derive(Debug, Clone)]
pub struct HeadRequest {
    /// Origin, size and root; of this replica's own tree.
    pub checkpoint: Checkpoint,
    /// The wall clock, in seconds.
    pub time: CosignTime,
    /// Leaves of refused decisions which this head also voids or abandons.
    pub resolved: BTreeSet<LeafIndex>,
}

/// Sends requests to the owner of the file. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SignOnce {
    requests: mpsc::Sender<Request>,
    key: VerifierKey,
    fault: FaultCell,
}

/// Requests that wait; the signing task sends one at a time.
const QUEUE_MAX: usize = 64;

enum Request {
    /// Uses the file and answers the caller.
    Work(Box<dyn FnOnce(&mut Owner) + Send>),
    Stop,
}

impl SignOnce {
    /// Cosigns a head unless it conflicts with an earlier signature. `tree` is this replica's own
    /// tree, of at least the requested size.
    ///
    /// # Errors
    /// [`SignRefused`], whose variants say what to do.
    pub async fn cosign(
        &self,
        request: HeadRequest,
        tree: LeavesView,
    ) -> Result<Cosignature, SignRefused> {
        self.ask(move |file| file.cosign(&request, &tree)).await
    }

    /// Cosigns like [`cosign`](Self::cosign), but also with an earlier date than the recorded one.
    /// The caller must have found that date to be in the future, and must have signed nothing for
    /// as long as a head stays fresh.
    ///
    /// # Errors
    /// As [`cosign`](Self::cosign), except [`SignRefused::ClockFellBack`].
    pub async fn cosign_earlier(
        &self,
        request: HeadRequest,
        tree: LeavesView,
    ) -> Result<Cosignature, SignRefused> {
        self.ask(move |file| file.cosign_dated(&request, Dates::Any, &tree)).await
    }

    /// Signs `checkpoint` with a plain log line, or returns `None` unless it is a prefix of the head
    /// that was cosigned last.
    ///
    /// # Errors
    /// [`SignRefused::Diverged`] after final evidence, or the fault.
    pub async fn log_line(
        &self,
        checkpoint: Checkpoint,
        tree: LeavesView,
    ) -> Result<Option<SignatureLine>, SignRefused> {
        self.ask(move |file| file.log_line(&checkpoint, &tree)).await
    }

    /// Signs the refusal of one decision, or returns the refusal of that leaf which was signed
    /// first.
    ///
    /// # Errors
    /// [`SignRefused::AlreadyCosigned`] if a head with the decision was cosigned;
    /// [`SignRefused::Diverged`] after final evidence: nothing is ever signed again.
    pub async fn refuse(
        &self,
        refusal: Refusal,
        time: CosignTime,
    ) -> Result<Signed<Refusal>, SignRefused> {
        self.ask(move |file| file.refuse(refusal, time)).await
    }

    /// Returns the last signed head, which is compared with peers' answers after a start.
    pub async fn head(&self) -> Result<Option<SignedHead>, SignRefused> {
        self.ask(|file| Ok(file.head()?)).await
    }

    /// Returns every refusal signed so far, by leaf.
    pub async fn refusals(&self) -> Result<Vec<RefusedLeaf>, SignRefused> {
        self.ask(|file| Ok(file.refusals()?)).await
    }

    /// Returns the evidence of detected forks. Any entry needs investigation.
    pub async fn evidence(&self) -> Result<Vec<ForkEvidence>, SignRefused> {
        self.ask(|file| Ok(file.evidence()?)).await
    }

    /// Returns the key this store signs with.
    pub fn key(&self) -> &VerifierKey {
        &self.key
    }

    /// Runs `act` on the file, in its turn.
    async fn ask<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut SignOnceFile) -> Result<T, SignOnceError> + Send + 'static,
    ) -> Result<T, SignRefused> {
        self.fault.check()?;
        let (answer, answered) = oneshot::channel();
        // A signature is stored, so a caller that went away can ask again.
        let work = move |owner: &mut Owner| drop(answer.send(owner.guarded(act)));
        self.requests.send(Request::Work(Box::new(work))).await.map_err(|_| SignRefused::Closed)?;
        answered.await.map_err(|_| self.gone())?
    }

    fn gone(&self) -> SignRefused {
        match self.fault.get() {
            Some(fault) => SignRefused::Fault(fault),
            None => SignRefused::Closed,
        }
    }
}

/// Stops and joins the owner.
pub(crate) struct SignOnceGuard {
    requests: mpsc::Sender<Request>,
    running: WorkerHandle,
}

impl SignOnceGuard {
    /// Finishes what is queued, then waits until the file is closed and its lock released.
    pub(crate) async fn close(self) {
        // The owner may have stopped already.
        drop(self.requests.send(Request::Stop).await);
        self.running.join().await;
    }
}

/// Starts the owner of an opened file.
pub(crate) fn start(
    file: SignOnceFile,
    fault: FaultCell,
    mode: WriterMode,
) -> std::io::Result<(SignOnce, SignOnceGuard)> {
    let (requests, mut queue) = mpsc::channel(QUEUE_MAX);
    let handle =
        SignOnce { requests: requests.clone(), key: file.key().clone(), fault: fault.clone() };
    let mut owner = Owner { file, fault };
    let running = match mode {
        WriterMode::Thread => {
            let thread = std::thread::Builder::new().name(format!("write {}", StoreFile::SignOnce));
            WorkerHandle::Thread(thread.spawn(move || {
                while let Some(Request::Work(work)) = queue.blocking_recv() {
                    work(&mut owner);
                }
            })?)
        }
        WriterMode::Task { fsync } => WorkerHandle::Task(tokio::spawn(async move {
            while let Some(request) = queue.recv().await {
                simulated_fsync(&fsync).await;
                let Request::Work(work) = request else { return };
                work(&mut owner);
            }
        })),
    };
    Ok((handle, SignOnceGuard { requests, running }))
}

struct Owner {
    file: SignOnceFile,
    fault: FaultCell,
}

impl Owner {
    /// Runs `act` unless there is a fault, and raises one if the file fails.
    fn guarded<T>(
        &mut self,
        act: impl FnOnce(&mut SignOnceFile) -> Result<T, SignOnceError>,
    ) -> Result<T, SignRefused> {
        self.fault.check()?;
        match act(&mut self.file) {
            Ok(value) => {
                self.fault.check()?;
                Ok(value)
            }
            Err(SignOnceError::Refused(refused)) => Err(refused),
            Err(SignOnceError::Fault(fault)) => Err(SignRefused::Fault(self.fault.raise(fault))),
        }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fault.raise(Fault::WriterEnded { file: StoreFile::SignOnce });
        }
    }
}

impl From<Arc<Fault>> for SignRefused {
    fn from(fault: Arc<Fault>) -> Self {
        SignRefused::Fault(fault)
    }
}
