//! Canonical hex and base64.
//!
//! Every statement must re-encode to the bytes it was read from, so the decoders accept only
//! lower-case hex, and RFC 4648 base64 with padding and zero unused bits. They are not
//! constant-time and must not handle secrets.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use data_encoding::HEXLOWER;

/// Lower-case hex, two digits a byte.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Decodes what [`hex`] gives.
#[must_use]
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER.decode(text.as_bytes()).ok()
}

/// Writes what [`hex`] gives, without the heap.
pub(crate) fn write_hex<const N: usize>(
    f: &mut fmt::Formatter<'_>,
    bytes: &[u8; N],
) -> fmt::Result {
    f.write_str(HEXLOWER.encode_mut_str(bytes, [[0; 2]; N].as_flattened_mut()))
}

/// Exactly `N` bytes of lower-case hex, or `None`.
pub(crate) fn from_hex<const N: usize>(text: &str) -> Option<[u8; N]> {
    if text.len() != N * 2 {
        return None;
    }
    let mut bytes = [0; N];
    HEXLOWER.decode_mut(text.as_bytes(), &mut bytes).ok()?;
    Some(bytes)
}

/// Canonical base64.
pub(crate) fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Bytes of canonical base64, or `None` for any other spelling.
pub(crate) fn from_base64(text: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_has_one_spelling() {
        assert_eq!(hex(&[0x00, 0xaf, 0x10]), "00af10");
        assert_eq!(from_hex::<3>("00af10"), Some([0x00, 0xaf, 0x10]));
        for text in ["00AF10", "00af1", "00af100", "00af1g", "00af1é", ""] {
            assert_eq!(from_hex::<3>(text), None, "{text}");
        }
    }

    #[test]
    fn base64_decoding_accepts_exactly_what_a_reference_encoder_writes() {
        let other = data_encoding::BASE64;
        let symbols = b"AEQ/=\n";
        for length in 0..=8 {
            for number in 0..6_usize.pow(length) {
                let text: Vec<u8> =
                    (0..length).map(|at| symbols[number / 6_usize.pow(at) % 6]).collect();
                let expected =
                    other.decode(&text).ok().filter(|bytes| other.encode(bytes).as_bytes() == text);
                assert_eq!(from_base64(&text), expected, "{text:?}");
            }
        }
    }

    #[test]
    fn base64_has_one_spelling() {
        assert_eq!(from_base64("AQI="), Some(vec![1, 2]));
        for text in ["AQI", "AQJ=", "AQI=\n", " AQI=", "AQ-_", "AQI==", "A=I=", "AQ==Ag=="] {
            assert_eq!(from_base64(text), None, "{text:?}");
        }
    }
}
