//! Conversions between wire and domain types: `TryFrom` inwards, `From` outwards.
//!
//! Signed statements are not converted. They are sent as exact bytes and parsed by
//! `quorate-attest`.

mod charter;
mod preflight;
mod proposal;
mod reading;
mod time;

use quorate_attest::remediation::Class;
use thiserror::Error;
use uuid::Uuid;

use crate::error_code::ErrorCode;
use crate::pb::v1::ActionClass;
use crate::problem::Problem;

/// An invalid field of a request.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum ConversionError {
    #[error("`{field}` is missing")]
    MissingField {
        /// The field, in snake_case.
        field: &'static str,
    },
    /// Too short or too long.
    #[error("`{field}` has {have} bytes, not {want}")]
    InvalidLength { field: &'static str, have: usize, want: usize },
    /// A number or time outside of its bounds.
    #[error("`{field}` is out of range: {value}")]
    OutOfRange { field: &'static str, value: String },
    /// A value of an enum that this version does not know.
    #[error("`{field}` has the unknown value {value}")]
    UnknownVariant { field: &'static str, value: i32 },
    #[error("`{field}` is not a valid {wanted}")]
    InvalidText { field: &'static str, wanted: &'static str },
}

impl ConversionError {
    /// Returns the field.
    #[must_use]
    pub const fn field(&self) -> &'static str {
        match self {
            Self::MissingField { field }
            | Self::InvalidLength { field, .. }
            | Self::OutOfRange { field, .. }
            | Self::UnknownVariant { field, .. }
            | Self::InvalidText { field, .. } => field,
        }
    }
}

impl From<ConversionError> for Problem {
    fn from(error: ConversionError) -> Self {
        Self::new(ErrorCode::Malformed, error.to_string()).with("field", error.field())
    }
}

/// Parses a `request_id`, a lower-case UUID v4; `None` if it is empty.
///
/// # Errors
/// Any other text.
pub fn request_id(text: &str) -> Result<Option<[u8; 16]>, ConversionError> {
    if text.is_empty() {
        return Ok(None);
    }
    let id = Uuid::try_parse(text)
        .ok()
        .filter(|id| id.get_version_num() == 4 && id.hyphenated().to_string() == text);
    id.map(|id| Some(id.into_bytes())).ok_or(ConversionError::InvalidText {
        field: "request_id",
        wanted: "UUID v4 in lower case, such as `quorate` prints",
    })
}

/// Converts a value of a generated enum.
pub fn known<E: TryFrom<i32>>(field: &'static str, value: i32) -> Result<E, ConversionError> {
    E::try_from(value).map_err(|_| ConversionError::UnknownVariant { field, value })
}

impl From<Class> for ActionClass {
    fn from(class: Class) -> Self {
        match class {
            Class::Abandon => Self::Abandon,
            Class::Charter => Self::Charter,
            Class::Cluster => Self::Cluster,
            Class::Irreversible => Self::Irreversible,
            Class::Local => Self::Local,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::v1::View;

    #[test]
    fn a_request_id_is_a_uuid_v4_in_one_form_only() {
        let text = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        assert_eq!(request_id(text).unwrap().unwrap()[0], 0x67);
        assert_eq!(request_id("").unwrap(), None);
        for bad in [
            "67E55044-10B1-426F-9247-BB680E5FE0C8",
            "67e5504410b1426f9247bb680e5fe0c8",
            "{67e55044-10b1-426f-9247-bb680e5fe0c8}",
            "67e55044-10b1-126f-9247-bb680e5fe0c8",
            "1",
        ] {
            assert!(request_id(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_unknown_enum_value_is_refused_with_its_field() {
        assert_eq!(known::<View>("view", 2), Ok(View::Full));
        let error = known::<View>("view", 99).unwrap_err();
        let problem = Problem::from(error);
        assert_eq!(problem.code(), ErrorCode::Malformed);
        assert_eq!(problem.fact("field"), Some("view"));
    }
}
