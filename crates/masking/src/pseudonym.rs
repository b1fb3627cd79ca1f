//! Keyed, format-preserving permutations.
//!
//! A value is a sequence of digits, each with its own radix, inside a fixed shape. A Feistel network, whose round function
//! is the source's keyed hash, permutes the digits. Different values therefore get different pseudonyms, and equal values
//! equal ones, whatever column they are in. This is pseudonymisation, not encryption: a pseudonym shows the shape.

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex, OnceLock};

use foldhash::fast::FixedState;
use jiff::civil::Date;
use strongroom_core::digest::{IdFunctions, KeyedHash};

const ROUNDS: u8 = 6;
/// A date moves within its block of this many days.
const DATE_BLOCK_BITS: u32 = 8;
const DAY_ZERO: Date = Date::constant(1970, 1, 2);
const CACHE_ENTRIES_MAX: usize = 7_000;
const CACHED_BYTES_MAX: usize = 64;

/// The key of a source's pseudonyms.
pub struct PseudonymKey {
    hash: KeyedHash,
    /// Recent pseudonyms. The same few people own and edit most records.
    cache: Mutex<HashMap<String, String, FixedState>>,
    /// Set if values are erased: a replacement then follows from this and the value's format alone.
    erasure: Option<[u8; 32]>,
}

/// The alphabets outside ASCII, two for each block of 128 code points: without upper case, and upper case.
static BLOCKS: LazyLock<Vec<OnceLock<Vec<char>>>> =
    LazyLock::new(|| (0..=u32::from(char::MAX) >> 6).map(|_| OnceLock::new()).collect());

/// The characters that one character can become.
enum Alphabet {
    /// Consecutive ASCII characters: the first, and their number.
    Ascii(u8, u16),
    /// The letters and digits of the same case among 128 code points, which keeps the script and the encoded length.
    Block(&'static [char]),
}

impl Alphabet {
    /// The alphabet of a character, and its position there; `None` for one that stays.
    fn of(c: char) -> Option<(Self, u16)> {
        let ascii =
            |first: u8, count| Some((Self::Ascii(first, count), u16::try_from(u32::from(c) - u32::from(first)).ok()?));
        match c {
            '0'..='9' => ascii(b'0', 10),
            'a'..='z' => ascii(b'a', 26),
            'A'..='Z' => ascii(b'A', 26),
            _ if c.is_ascii() || !c.is_alphanumeric() => None,
            _ => {
                let first = u32::from(c) & !0x7f;
                let is_peer = |other: &char| other.is_alphanumeric() && other.is_uppercase() == c.is_uppercase();
                let peers = BLOCKS
                    .get(usize::try_from(first >> 6).ok()? + usize::from(c.is_uppercase()))?
                    .get_or_init(|| (first..first + 0x80).filter_map(char::from_u32).filter(is_peer).collect());
                let at = u16::try_from(peers.binary_search(&c).ok()?).ok()?;
                Some((Self::Block(peers), at))
            }
        }
    }

    fn radix(&self) -> u16 {
        match self {
            Self::Ascii(_, count) => *count,
            Self::Block(peers) => u16::try_from(peers.len()).unwrap_or(1),
        }
    }

    fn character(&self, at: u16) -> Option<char> {
        match self {
            Self::Ascii(first, _) => char::from_u32(u32::from(*first) + u32::from(at)),
            Self::Block(peers) => peers.get(usize::from(at)).copied(),
        }
    }
}

/// The form in which an erased text is replaced. Names, prose and e-mail addresses get a fixed one, which is never longer
/// than they are. Anything else, such as a phone number, keeps its own, because a constraint may require that.
fn neutral_form(text: &str) -> &str {
    let is_words = |text: &str| {
        text.chars().all(|c| c.is_alphanumeric() || c.is_whitespace() || ".,-_'’+".contains(c))
            && text.chars().any(|c| c.is_alphabetic() && !c.is_uppercase())
            && !text.chars().all(|c| c.is_ascii_hexdigit() || c == '-')
    };
    let form = match text.split_once('@') {
        Some((user, domain)) if is_words(domain) && (is_words(user) || user.chars().all(char::is_alphanumeric)) => {
            "xxxxxxxx@xx.xx"
        }
        None if is_words(text) => "xxxxxxxx",
        _ => text,
    };
    if text.chars().count() >= form.len() { form } else { text }
}

impl PseudonymKey {
    /// The key of the source with these id functions.
    pub fn of(ids: &IdFunctions) -> Self {
        Self {
            hash: KeyedHash::new(ids.profile(), &ids.blob(b"strongroom v1 pseudonyms").0),
            cache: Mutex::default(),
            erasure: None,
        }
    }

    /// A key that replaces values instead of permuting them, so that no key can bring them back. `subject` names the
    /// record whose values are replaced.
    #[doc(hidden)]
    #[must_use]
    pub fn erasing(&self, subject: &[u8]) -> Self {
        let seed = self.hash.digest(&[b"e", &self.erasure.unwrap_or_default()[..], subject].concat());
        Self { hash: self.hash.clone(), cache: Mutex::default(), erasure: Some(seed) }
    }

    pub(crate) const fn is_erasing(&self) -> bool {
        self.erasure.is_some()
    }

    /// An endless sequence of bytes that follows from a message.
    fn stream(&self, message: &[u8]) -> impl Iterator<Item = u8> + use<'_> {
        std::iter::successors(Some(self.hash.digest(message)), |block| Some(self.hash.digest(block))).flatten()
    }

    /// Permutes digits, each given with its radix.
    fn permute(&self, shape: &[u8], digits: &mut [(u16, u16)]) {
        if let Some(seed) = &self.erasure {
            for ((digit, radix), byte) in digits.iter_mut().zip(self.stream(seed)) {
                *digit = u16::from(byte) % *radix;
            }
            return;
        }
        let shape = self.hash.digest(shape);
        let first = digits.first().copied();
        self.feistel(&shape, digits);
        // The network shifts every single digit of a shape by the same amount. If that is zero, a whole column of
        // initials would keep its values. A single bit is exempt, because one that always flips hides nothing.
        if let [(digit, radix @ 3..)] = digits
            && first == Some((*digit, *radix))
        {
            let [high, low, ..] = self.hash.digest(&[&shape[..], &[ROUNDS]].concat());
            *digit = (*digit + 1 + u16::from_be_bytes([high, low]) % (*radix - 1)) % *radix;
        }
    }

    /// Runs the Feistel network for the digest of a shape.
    fn feistel(&self, shape: &[u8], digits: &mut [(u16, u16)]) {
        let (mut changed, mut other) = digits.split_at_mut(digits.len().div_ceil(2));
        let mut message = Vec::with_capacity(shape.len() + 1 + 2 * changed.len());
        for round in 0..ROUNDS {
            message.clear();
            message.extend_from_slice(shape);
            message.push(round);
            message.extend(other.iter().flat_map(|(digit, _)| digit.to_be_bytes()));
            let mut block = self.hash.digest(&message);
            for (at, chunk) in changed.chunks_mut(16).enumerate() {
                if at > 0 {
                    block = self.hash.digest(&block);
                }
                for ((digit, radix), pad) in chunk.iter_mut().zip(block.as_chunks::<2>().0) {
                    *digit = (*digit + u16::from_be_bytes(*pad) % *radix) % *radix;
                }
            }
            std::mem::swap(&mut changed, &mut other);
        }
    }

    /// Replaces letters by letters and digits by digits. Texts that differ only in ASCII case still do.
    pub(crate) fn text(&self, text: &str) -> String {
        let Some(mut cache) = self.cache.try_lock().ok().filter(|_| text.len() <= CACHED_BYTES_MAX) else {
            return self.permute_text(text);
        };
        if let Some(known) = cache.get(text) {
            return known.clone();
        }
        if cache.len() == CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.entry(text.to_owned()).or_insert(self.permute_text(text)).clone()
    }

    fn permute_text(&self, text: &str) -> String {
        let text = if self.is_erasing() { neutral_form(text) } else { text };
        let mut shape = String::with_capacity(text.len() + 1);
        let (mut digits, mut alphabets) = (Vec::with_capacity(text.len()), Vec::with_capacity(text.len()));
        shape.push('t');
        for c in text.chars() {
            let alphabet = Alphabet::of(c).map(|(alphabet, at)| {
                digits.push((at, alphabet.radix()));
                alphabet
            });
            shape.push(alphabet.as_ref().and_then(|it| it.character(0)).unwrap_or(c).to_ascii_lowercase());
            alphabets.push(alphabet);
        }
        self.permute(shape.as_bytes(), &mut digits);
        let mut digits = digits.into_iter();
        let replace = |(c, alphabet): (char, Option<Alphabet>)| {
            alphabet.and_then(|it| it.character(digits.next()?.0)).unwrap_or(c)
        };
        text.chars().zip(alphabets).map(replace).collect()
    }

    /// Replaces hexadecimal digits by hexadecimal digits, in lower case.
    pub(crate) fn hex(&self, text: &str) -> String {
        let mut digits: Vec<_> =
            text.chars().filter_map(|c| Some((u16::try_from(c.to_digit(16)?).ok()?, 16))).collect();
        self.permute(b"h", &mut digits);
        let mut digits = digits.into_iter().filter_map(|(digit, _)| char::from_digit(digit.into(), 16));
        text.chars().map(|c| if c.is_ascii_hexdigit() { digits.next().unwrap_or(c) } else { c }).collect()
    }

    /// Permutes the lowest `count` bits of a number.
    pub(crate) fn bits(&self, value: u128, count: u32) -> u128 {
        let high = value.checked_shr(count).unwrap_or(0);
        let mut digits: Vec<_> = (0..count).rev().map(|bit| (u16::from(value >> bit & 1 == 1), 2)).collect();
        self.permute(&[&b"b"[..], &count.to_be_bytes(), &high.to_be_bytes()].concat(), &mut digits);
        digits.into_iter().fold(high, |value, (bit, _)| value << 1 | u128::from(bit))
    }

    /// A number with the same sign and as many bits, so that it fits the same column.
    pub(crate) fn integer(&self, value: i64) -> i64 {
        let magnitude = if value < 0 { !value } else { value };
        let permuted = self.bits(magnitude.unsigned_abs().into(), magnitude.checked_ilog2().unwrap_or(0));
        let permuted = i64::try_from(permuted).unwrap_or(magnitude);
        if value < 0 { !permuted } else { permuted }
    }

    /// A date at most 255 days away.
    pub(crate) fn date(&self, date: Date) -> Option<Date> {
        let date = if self.is_erasing() { DAY_ZERO } else { date };
        let days = (date - DAY_ZERO).get_days();
        let permuted = u32::try_from(self.bits(days.cast_unsigned().into(), DATE_BLOCK_BITS)).ok()?.cast_signed();
        date.checked_add(jiff::Span::new().try_days(permuted - days).ok()?).ok()
    }

    /// Endless hexadecimal digits that depend on a secret, and can't be decrypted with the key.
    pub(crate) fn filler(&self, secret: &[u8]) -> impl Iterator<Item = char> {
        let message = [b"f".as_slice(), self.erasure.as_ref().map_or(secret, <[u8; 32]>::as_slice)].concat();
        self.stream(&message).filter_map(|byte| char::from_digit((byte & 0x0f).into(), 16))
    }
}
