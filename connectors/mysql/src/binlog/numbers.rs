//! Decodes the server's integers and decimals.

use std::io::Write as _;

use super::images::{big_endian, little_endian, packed};

/// A little-endian integer of one to eight bytes.
pub(super) fn signed(bytes: &[u8]) -> Option<i64> {
    let unused = 64_usize.checked_sub(8 * bytes.len()).filter(|bits| *bits < 64)?;
    Some((little_endian(bytes) << unused).cast_signed() >> unused)
}

/// A `DECIMAL` type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Decimal {
    pub(super) precision: usize,
    pub(super) scale: usize,
    pub(super) is_zerofill: bool,
}

impl Decimal {
    /// The digits are stored in big-endian groups of nine, counted from the point. The first bit is set, and then all
    /// bits of a negative number are inverted.
    pub(super) fn decode(self, bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
        let (whole, is_negative) = (self.precision.checked_sub(self.scale)?, *bytes.first()? < 0x80);
        let mut plain: Vec<u8> = bytes.iter().map(|byte| if is_negative { !byte } else { *byte }).collect();
        *plain.first_mut()? ^= 0x80;
        let (mut rest, mut digits) = (plain.as_slice(), Vec::with_capacity(self.precision));
        let full_groups = std::iter::repeat_n(9, whole / 9 + self.scale / 9);
        for width in [whole % 9].into_iter().chain(full_groups).chain([self.scale % 9]).filter(|width| *width > 0) {
            write!(digits, "{:0width$}", big_endian(rest.split_off(..packed(width))?)).ok()?;
        }
        let (mut integer, fraction) = digits.split_at_checked(whole)?;
        while let ([b'0', shorter @ ..], false) = (integer, self.is_zerofill) {
            integer = shorter;
        }
        out.extend(is_negative.then_some(b'-'));
        out.extend_from_slice(if integer.is_empty() { b"0" } else { integer });
        out.extend((self.scale > 0).then_some(b'.'));
        out.extend_from_slice(fraction);
        (rest.is_empty() && digits.len() == self.precision).then_some(())
    }
}
