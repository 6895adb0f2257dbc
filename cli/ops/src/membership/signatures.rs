//! Collects the signatures on a charter with newcomers, for `apply` and for `declare-dead`. Each has its
//! own screen and prompt.

use quorate_attest::charter::Charter;

use super::{Applicant, Delivery};
use crate::amendment::{Change, Review};
use crate::failure::Failure;
use crate::round::{AMENDMENTS, Round};
use crate::session::Session;

impl Delivery<'_> {
    /// Adds the others' signatures. Returns the other texts that they have posted for the same epoch.
    pub(crate) async fn gather(
        &self,
        round: &mut Round<Charter>,
    ) -> Result<Vec<Round<Charter>>, Failure> {
        let found = match self.out {
            Some(path) if path.exists() => vec![Round::read(&[path], round.basis())?],
            Some(_) => Vec::new(),
            None => Round::find(&self.post().await, AMENDMENTS, round.basis()).await?,
        };
        let (same, others): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|it| it.text() == round.text());
        if let Some((path, other)) = self.out.zip(others.first()) {
            let why = format!("{}: {}", path.display(), differing(other, round.text()));
            return Err(Failure::unverified(why).help(
                "get the same quorate.toml as its signers; or begin anew with another --out",
            ));
        }
        same.iter().try_for_each(|copy| round.add(copy.signed()))?;
        Ok(others)
    }

    /// Leaves the grants that this machine can issue, and then the signatures, unless they are there.
    /// A door or a mailbox may have lost them.
    pub(crate) async fn pass_on(
        &self,
        round: &mut Round<Charter>,
        new: &[&Applicant],
    ) -> Result<(), Failure> {
        let mut posted = Round::new(round.text().clone(), round.basis());
        Box::pin(self.gather(&mut posted)).await?;
        round.add(posted.signed())?;
        if self.signers.iter().all(|it| posted.is_signed_by(it.vkey())) {
            return Ok(());
        }
        Box::pin(self.under(round.signed()).prepare(new)).await?;
        match self.out {
            Some(path) => round.write(path),
            None => round.post(&self.post().await).await,
        }
    }

    /// Submits a complete amendment, unless it adds a coordinator for which nobody has issued a
    /// certificate. That one would count, and not run.
    pub(crate) async fn submit(
        &self,
        round: &Round<Charter>,
        session: &Session,
        new: &[&Applicant],
    ) -> Result<(), Failure> {
        // A party answers for its own hosts, and has signed. A file has no room for certificates.
        let is_settled = self.own_ca || self.out.is_some() || round.text().has_parties();
        if self.authority.is_none() && !is_settled {
            let prepared = self.under(round.signed()).prepared().await?;
            let mut hosts = new.iter().filter(|it| it.request.coordinator().is_some());
            if let Some(host) =
                hosts.find(|it| prepared.iter().all(|(of, _)| *of != it.fingerprint()))
            {
                let why = format!(
                    "the amendment has its signatures, but is not submitted: nobody has issued the certificate \
                     of the new coordinator on {}",
                    host.name
                );
                let help = "have the operator with ca.key run `quorate apply`; or add --authority DIR, or --own-ca";
                return Err(Failure::config(why).help(help));
            }
        }
        Box::pin(round.submit(session)).await
    }
}

/// Says how the text that `other` signers have passed on differs from the caller's `own`.
pub(crate) fn differing(other: &Round<Charter>, own: &Charter) -> String {
    let changes = Review::of(own, other.text(), &[]).changes;
    let describe = |it: &Change| {
        let [own, theirs] =
            [&it.before, &it.after].map(|value| value.as_deref().unwrap_or("nothing"));
        format!("{} is {theirs} there and {own} here", it.name)
    };
    // The name of a new log follows from everything else.
    let causes = changes.iter().filter(|it| it.name != "origin" || changes.len() == 1);
    let signers = Some(other.signers().join(", ")).filter(|it| !it.is_empty());
    format!(
        "{} signed another charter than your file yields, and signatures on the two do not add up: {}",
        signers.as_deref().unwrap_or("others"),
        Vec::from_iter(causes.map(describe)).join("; ")
    )
}
