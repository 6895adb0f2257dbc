//! A request for a proposal, and a proposal's parameters.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use quorate_attest::charter::Charter;
use quorate_attest::draft::Draft;
use quorate_attest::id::Sentence;
use quorate_attest::log_time::Span;
use quorate_attest::proposal::Param;
use quorate_attest::run;

use crate::error_code::ErrorCode;
use crate::pb::v1 as pb;
use crate::problem::Problem;

impl From<&Param> for pb::Param {
    fn from(param: &Param) -> Self {
        let values = std::iter::once(&param.value).chain(&param.extra);
        Self { key: param.key.to_string(), values: values.map(ToString::to_string).collect() }
    }
}

impl pb::BuildProposalRequest {
    /// Reads the request, which may leave out the only cluster of `charter`.
    ///
    /// # Errors
    /// `MALFORMED`, which names the field.
    pub fn draft(&self, charter: &Charter) -> Result<Draft, Box<Problem>> {
        let cluster = match (self.cluster.as_str(), charter.cluster.as_slice()) {
            ("", [only]) => only.name.clone(),
            ("", _) => return Err(malformed("cluster", "name one of the charter's clusters")),
            (named, _) => parse("cluster", named)?,
        };
        let mut params = self.params.iter().map(param).collect::<Result<Vec<_>, _>>()?;
        for typed in self.values.keys() {
            let key = run::key(typed).map_err(|why| malformed("values", why))?;
            if key != *typed {
                return Err(malformed("values", format_args!("write the key {typed} as {key}")));
            }
        }
        params.extend(run::value_params(&self.values).map_err(|why| malformed("values", why))?);
        let incident = Some(&self.incident).filter(|named| !named.is_empty());
        let evidence = self.evidence.iter().map(|digest| parse("evidence", digest));
        let voting_time = self.voting_time.map(Span::try_from).transpose();
        let voting_time = voting_time.map_err(|why| malformed("voting_time", why))?;
        Ok(Draft {
            kind: parse("kind", &self.kind)?,
            target: parse("target", &self.target)?,
            cluster,
            reason: Sentence::from_text(&self.reason).map_err(|why| malformed("reason", why))?,
            incident: incident.map(|named| parse("incident", named)).transpose()?,
            params,
            executors: self.executors.clone(),
            evidence: evidence.collect::<Result<_, _>>()?,
            expires: voting_time.map(|span| Duration::from_millis(span.get())),
        })
    }
}

fn param(asked: &pb::Param) -> Result<Param, Box<Problem>> {
    let key = parse("params", &asked.key)?;
    let word = |text: &String| {
        text.parse().map_err(|why| {
            malformed("params", format_args!("{}: {why}; put other text into `values`", asked.key))
        })
    };
    match asked.values.as_slice() {
        [value] => Ok(Param::new(key, word(value)?)),
        [value, extra] => Ok(Param { key, value: word(value)?, extra: Some(word(extra)?) }),
        _ => Err(malformed("params", format_args!("{key} must have one or two words"))),
    }
}

fn parse<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, Box<Problem>> {
    text.parse().map_err(|why| malformed(field, why))
}

fn malformed(field: &str, why: impl Display) -> Box<Problem> {
    Box::new(Problem::new(ErrorCode::Malformed, format!("`{field}`: {why}")).with("field", field))
}
