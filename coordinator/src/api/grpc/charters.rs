//! The `Charters` service: reads and amends the charter, the root of trust.

use quorate_attest::{
    charter::{Charter, Limit},
    quorum::{Electorate, Tally},
    signed::Signed,
    text::Statement as _,
};
use quorate_core::{Body, MachineVersion, Outcome};
use quorate_platform::blocking;
use quorate_proto::{
    convert,
    error_code::ErrorCode,
    page::Page,
    pb::v1::{
        self as pb, AmendCharterRequest, AmendCharterResponse, GetCharterRequest,
        GetCharterResponse, ListChartersRequest, ListChartersResponse, View,
        charters_server::Charters,
    },
    problem::Problem,
};
use tonic::{Request, Response, Status};

use super::{Context, caller, log::unread, off_runtime, show, size_limit::Room};
use crate::replica::handle::{Handle, Submission};
use crate::replica::{error::malformed, verify};
use crate::storage::catalog;

/// A charter's note: its text, then the signature lines.
pub(crate) const NOTE_BYTES_MAX: usize = Charter::BYTES_MAX;

/// Appends one entry under the new rules version, at which an older program refuses to start. The
/// amendment itself is an entry of the old version, which that program would apply by its own rules.
async fn bar_older_programs(handle: &Handle) {
    let body = Body::Support { coordinator: handle.own(), version: MachineVersion::SUPPORTED };
    if let Err(error) = handle.propose(Submission::internally(body)).await {
        tracing::warn!(%error, "the log has no entry of the new rules version yet");
    }
}

#[tonic::async_trait]
#[quorate_macros::cache_send_proofs]
impl Charters for Context {
    async fn get_charter(
        &self,
        request: Request<GetCharterRequest>,
    ) -> Result<Response<GetCharterResponse>, Status> {
        let request = request.into_inner();
        let view = convert::known::<View>("view", request.view).map_err(Problem::from)?;
        let read = self.read(request.consistency).await?;
        let size = self.handle.leaves().size().get();
        let index = self.catalog.charter(request.epoch, size).await.ok_or_else(|| {
            let what = format!("the log has no charter of epoch {}", request.epoch);
            Status::from(
                Problem::new(ErrorCode::UnknownTarget, what)
                    .with("name", format_args!("epoch {}", request.epoch)),
            )
        })?;
        let charter = self.charter_at(index, view != View::Basic).await?;
        Ok(Response::new(GetCharterResponse { charter: Some(charter), read: Some(read) }))
    }

    async fn list_charters(
        &self,
        request: Request<ListChartersRequest>,
    ) -> Result<Response<ListChartersResponse>, Status> {
        let request = request.into_inner();
        let page = Page::parse(request.page_size, &request.page_token, b"charters")?;
        let view = convert::known::<View>("view", request.view).map_err(Problem::from)?;
        let full = matches!(view, View::Full | View::WithProof);
        let read = self.read(request.consistency).await?;
        let after = page.after_index()?;
        let mut rest = self.catalog.charters();
        rest.retain(|index| after.is_none_or(|after| *index > after));
        let (mut charters, mut room) = (Vec::new(), Room::of_page(page.size()));
        for index in rest.iter().take(page.size()) {
            let charter = self.charter_at(*index, full).await?;
            if !room.take(&charter) {
                break;
            }
            charters.push(charter);
        }
        let last = charters.last().filter(|_| charters.len() < rest.len());
        let next_page_token = last.map(|it| page.token_of_index(it.leaf_index)).unwrap_or_default();
        Ok(Response::new(ListChartersResponse { charters, next_page_token, read: Some(read) }))
    }

    async fn amend_charter(
        &self,
        request: Request<AmendCharterRequest>,
    ) -> Result<Response<AmendCharterResponse>, Status> {
        let caller = caller(&request)?;
        let request = request.into_inner();
        if request.note.len() > NOTE_BYTES_MAX {
            let (found, limit) = (request.note.len(), Limit::Bytes);
            let why = format!(
                "{found} bytes, and the limit `{limit}` is {NOTE_BYTES_MAX} with the signatures"
            );
            return Err(malformed("note", why));
        }
        let note = request.note;
        let signed = off_runtime(move || Signed::<Charter>::parse(&note)).await?;
        let signed = signed.map_err(|error| verify::not_a_note(&error))?;
        let old = verify::in_force(&self.handle)?.charter.clone();
        if signed.statement.origin != old.origin {
            return Err(verify::wrong_origin(&signed.statement.origin, &old.origin).into());
        }
        signed.statement.check_growth(&old).map_err(|error| malformed("note", error))?;
        self.check_hosts_confirmed()?;
        self.expect(request.expect, None).await?;
        let signed = verify::operators_signed(&self.verifiers, signed, &old).await?;
        let tallies = (tally(&old, &signed), tally(&signed.statement, &signed));
        let ended_proposals = self
            .machine(|machine| machine.state().open().keys().map(ToString::to_string).collect())?;
        let body = Body::Amend(signed.clone());
        let (outcome, applied_index) = if request.validate_only {
            (self.consider(body).await?, 0)
        } else {
            if signed.statement.version() > old.version() {
                // A coordinator that lacks the new version may be unable to decode the command.
                self.consider(body.clone()).await?;
            }
            let (outcome, written) = self.write(body, &caller, &request.request_id).await?;
            if signed.statement.version() > old.version() {
                bar_older_programs(&self.handle).await;
            }
            (outcome, written.index)
        };
        let Outcome::Chartered { index, .. } = outcome else {
            return Err(Status::internal("unexpected outcome for an amendment"));
        };
        Ok(Response::new(AmendCharterResponse {
            charter: Some(pb::Charter {
                note: signed.to_bytes(),
                ..pb::Charter::of(&signed.statement, index.get())
            }),
            old_operators: tallies.0,
            new_operators: tallies.1,
            ended_proposals,
            applied_index,
        }))
    }
}

impl Context {
    /// Reads the charter whose only or last entry is at `index`.
    async fn charter_at(&self, index: u64, full: bool) -> Result<pb::Charter, Status> {
        let (view, in_force) = (self.view()?, self.handle.in_force());
        let read = blocking::run(move || {
            let note = catalog::charter_note(&view, index).ok()??;
            // Parsing checks every key on the curve, so the charter in force is not parsed again.
            let known = in_force.filter(|known| {
                note.strip_prefix(known.charter.text().as_bytes())
                    .is_some_and(|rest| rest.starts_with(b"\n"))
            });
            let mut shown = match known {
                Some(known) => pb::Charter::of(&known.charter, index),
                None => pb::Charter::of(&Signed::<Charter>::parse(&note).ok()?.statement, index),
            };
            shown.note = if full { note } else { Vec::new() };
            Some(shown)
        });
        unread(read.await)
    }
}

/// Returns the operators of `charter` among the signers of an amendment.
fn tally(charter: &Charter, signed: &Signed<Charter>) -> Option<pb::Tally> {
    let electorate = Electorate::of_charter(charter)?;
    let signers: std::collections::BTreeSet<_> = signed
        .lines
        .iter()
        .filter_map(|line| charter.operator_of_line(line))
        .map(|key| key.name().clone())
        .collect();
    let none = std::collections::BTreeSet::new();
    let counted: Tally = electorate.tally(&signers, &none, &none);
    let parties = charter.parties_of(signers.intersection(&electorate.operators));
    let missing = electorate.operators.iter().filter(|name| {
        !signers.contains(*name) && charter.party_of(name).is_none_or(|it| !parties.contains(&it))
    });
    Some(pb::Tally {
        approved: signers.iter().map(|name| show::voter(charter, name, "")).collect(),
        missing: missing.map(|name| show::voter(charter, name, "")).collect(),
        ..show::basic_tally(&counted)
    })
}
