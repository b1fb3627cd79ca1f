//! Decodes the server's dates and times. A column has one byte for every two digits of its fraction.

use std::io::Write as _;

use strongroom_core::time::WallTime;

use super::images::{big_endian, little_endian};

pub(super) fn date(bytes: [u8; 3], out: &mut Vec<u8>) -> Option<()> {
    let fields = little_endian(&bytes);
    write!(out, "{:04}-{:02}-{:02}", fields >> 9, (fields >> 5) & 0xf, fields & 0x1f).ok()
}

pub(super) fn date_time(bytes: &[u8], digits: usize, out: &mut Vec<u8>) -> Option<()> {
    let (whole, fraction) = split(bytes, 5, digits)?;
    put_date_time(whole.checked_sub(1 << 39)?, out)?;
    put_fraction(fraction, digits, out)
}

/// Unix seconds, printed in UTC.
pub(super) fn timestamp(bytes: &[u8], digits: usize, out: &mut Vec<u8>) -> Option<()> {
    let (seconds, fraction) = split(bytes, 4, digits)?;
    if (seconds, fraction) == (0, 0) {
        put_date_time(0, out)?;
    } else {
        let text = WallTime(seconds.cast_signed() * 1_000_000).to_rfc3339();
        write!(out, "{} {}", text.get(..10)?, text.get(11..19)?).ok()?;
    }
    put_fraction(fraction, digits, out)
}

/// The fields and the fraction form one number, whose zero is the middle of its range.
pub(super) fn time(bytes: &[u8], digits: usize, out: &mut Vec<u8>) -> Option<()> {
    split(bytes, 3, digits)?;
    let fraction_bits = 8 * digits.div_ceil(2);
    let (stored, zero) = (big_endian(bytes), 1_u64 << (23 + fraction_bits));
    out.extend((stored < zero).then_some(b'-'));
    put_time(stored.abs_diff(zero) >> fraction_bits, out)?;
    put_fraction(stored.abs_diff(zero) % (1 << fraction_bits), digits, out)
}

fn split(bytes: &[u8], length: usize, digits: usize) -> Option<(u64, u64)> {
    let (whole, fraction) = bytes.split_at_checked(length)?;
    (digits <= 6 && fraction.len() == digits.div_ceil(2)).then(|| (big_endian(whole), big_endian(fraction)))
}

/// The date in the bit fields of a `DATETIME`.
pub(super) fn put_date(fields: u64, out: &mut Vec<u8>) -> Option<()> {
    write!(out, "{:04}-{:02}-{:02}", (fields >> 22) / 13, (fields >> 22) % 13, (fields >> 17) & 0x1f).ok()
}

pub(super) fn put_date_time(fields: u64, out: &mut Vec<u8>) -> Option<()> {
    put_date(fields, out)?;
    out.push(b' ');
    put_time(fields & 0x1_ffff, out)
}

pub(super) fn put_time(fields: u64, out: &mut Vec<u8>) -> Option<()> {
    write!(out, "{:02}:{:02}:{:02}", fields >> 12, (fields >> 6) & 0x3f, fields & 0x3f).ok()
}

pub(super) fn put_fraction(stored: u64, digits: usize, out: &mut Vec<u8>) -> Option<()> {
    let fraction = if digits.is_multiple_of(2) { stored } else { stored / 10 };
    if digits == 0 { Some(()) } else { write!(out, ".{fraction:0digits$}").ok() }
}
