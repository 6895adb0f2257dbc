//! Checks a playbook's steps against the parameters that an adapter reads.

use quorate_attest::proposal::TTL_PARAM;
use quorate_attest::remediation::Kind;
use quorate_member::primitive::{Carrier, Parameter, Parameters};

use super::{Beginning, Place, Playbook, PlaybookRefused, Step, Why};

impl Playbook {
    /// Checks that every step sets, or lists under `needs`, the parameters that the log's rules and
    /// its adapter require, and none that the adapter does not read.
    ///
    /// `carrier` returns a kind's adapter; `None` if another agent or program executes it.
    pub fn check_parameters(
        &self,
        carrier: &dyn Fn(Kind) -> Option<Carrier>,
    ) -> Result<(), PlaybookRefused> {
        self.steps.iter().try_for_each(|step| {
            let carrier = carrier(step.kind);
            // An adapter's finding supplies parameters, while a probe's observation cannot.
            let by_itself = step.automatic && self.beginning() != Beginning::Found;
            missing(step, by_itself, carrier.as_ref())?;
            endless(step)?;
            unread(step, carrier.as_ref())
        })
    }
}

/// Everything that a step's proposal could say, as far as it is known.
fn parameters<'s>(
    step: &'s Step,
    carrier: Option<&Carrier>,
) -> impl Iterator<Item = &'static Parameter> + use<'s> {
    let own = carrier.map(|carrier| carrier.parameters.of(step.kind, &step.params));
    Parameters::common(step.kind, &step.params).chain(own.into_iter().flatten())
}

fn missing(step: &Step, automatic: bool, carrier: Option<&Carrier>) -> Result<(), PlaybookRefused> {
    let said = |name: &str| step.named.iter().any(|(key, _)| key.as_str() == name);
    let mut required = parameters(step, carrier).filter(|one| one.required);
    match required.find(|one| !said(one.name)) {
        None => Ok(()),
        Some(one) => Err(PlaybookRefused {
            at: Box::new(step.kind_at.clone()),
            why: Why::ParameterMissing {
                kind: step.kind,
                name: one.name,
                meaning: one.meaning,
                automatic,
            },
        }),
    }
}

/// No time to live of what never ends by itself: the log refuses it, whichever adapter would act.
fn endless(step: &Step) -> Result<(), PlaybookRefused> {
    let ends = step.kind.may_end_by_itself();
    let ttl = step.named.iter().find(|(key, _)| !ends && key.as_str() == TTL_PARAM);
    match ttl {
        None => Ok(()),
        Some((_, at)) => {
            let why = Why::NeverEnds { kind: step.kind };
            Err(PlaybookRefused { at: Box::new(at.clone()), why })
        }
    }
}

fn unread(step: &Step, carrier: Option<&Carrier>) -> Result<(), PlaybookRefused> {
    let Some(carrier) = carrier.filter(|one| one.parameters.is_closed(step.kind)) else {
        return Ok(());
    };
    let read = |name: &str| parameters(step, Some(carrier)).any(|one| one.name == name);
    let surplus: Option<&(_, Place)> = step.named.iter().find(|(key, _)| !read(key.as_str()));
    match surplus {
        None => Ok(()),
        Some((_, at)) => {
            let known: Vec<_> = parameters(step, Some(carrier)).map(|one| one.name).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let (adapter, kind) = (carrier.name.to_owned(), step.kind);
            let why = Why::ParameterUnread { adapter, kind, known };
            Err(PlaybookRefused { at: Box::new(at.clone()), why })
        }
    }
}

impl Step {
    /// Returns the parameters that an operator must supply, with their meanings where known.
    #[must_use]
    pub fn asked(&self, carrier: Option<&Carrier>) -> Vec<(String, &'static str)> {
        let meaning = |name: &str| {
            let known = parameters(self, carrier).find(|one| one.name == name);
            known.map_or("", |one| one.meaning)
        };
        let needs = self.needs.iter();
        needs.map(|key| (key.to_string(), meaning(key.as_str()))).collect()
    }
}
