//! Renders the operations of a linearizability violation as a plain ASCII timeline.
//!
//! Each line is one operation, and each column is one event. A bar runs from the operation's invocation to its
//! response, or ends in `?` if there was no response. For example:
//!
//! ```text
//!   client 1  |-|             write 1 (0 to 3 us)
//!   client 2      |--------?  write 2 (4 us, no answer)
//!   client 1        |-|       read: 2 (5 to 6 us)
//!   client 1            |-|   read: 1 (7 to 9 us) <- no order explains this answer
//! ```
//!
//! The width and height of the output are bounded, however many operations there are.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::call::Call;
use crate::oracle::history::Outcome;
use crate::oracle::spec::Spec;

/// Maximum number of operations shown. This keeps the timeline readable and its bars within 120 columns.
const LINES_MAX: usize = 30;

/// Maximum length of an operation's description, in characters.
const DESCRIPTION_CHARS_MAX: usize = 100;

/// Renders the operations, which must be in invocation order. If there are too many, only the last ones are shown.
pub(super) fn draw<S: Spec>(spec: &S, calls: &[Call<'_, S::Input, S::Output>]) -> String {
    let hidden = calls.len().saturating_sub(LINES_MAX);
    let shown = calls.get(hidden..).unwrap_or_default();
    let columns = columns(shown);
    let width = 2 * columns.len();
    let last_answer = shown.iter().filter_map(|call| call.answer).map(|answer| answer.order).max();
    let clients = shown.iter().map(|call| call.operation.client.0.to_string().len()).max().unwrap_or(0);
    let mut text = String::new();
    if hidden > 0 {
        // Writing into a string can't fail.
        let _ = writeln!(text, "  {hidden} earlier operations are not shown");
    }
    for call in shown {
        let description = description(spec, call);
        let order = call.answer.map(|answer| answer.order);
        let mark = if order.is_some() && order == last_answer { " <- no order explains this answer" } else { "" };
        let bar = bar(&columns, call, width);
        let client = call.operation.client.0;
        let _ = writeln!(text, "  client {client:>clients$}  {bar:<width$}  {description}{mark}");
    }
    text
}

/// The column of each event.
fn columns<I, O>(shown: &[Call<'_, I, O>]) -> BTreeMap<usize, usize> {
    let calls = shown.iter().map(Call::invoked);
    let mut orders: Vec<usize> =
        calls.chain(shown.iter().filter_map(|call| call.answer).map(|answer| answer.order)).collect();
    orders.sort_unstable();
    orders.into_iter().enumerate().map(|(at, order)| (order, 2 * at)).collect()
}

fn bar<I, O>(columns: &BTreeMap<usize, usize>, call: &Call<'_, I, O>, width: usize) -> String {
    let start = columns.get(&call.invoked()).copied().unwrap_or(0);
    let answer = call.answer.and_then(|answer| columns.get(&answer.order)).copied();
    let (end, mark) = answer.map_or((width.saturating_sub(1), '?'), |column| (column, '|'));
    let dashes = end.saturating_sub(start).saturating_sub(1);
    format!("{:start$}|{:-<dashes$}{mark}", "", "")
}

fn description<S: Spec>(spec: &S, call: &Call<'_, S::Input, S::Output>) -> String {
    let described = spec.describe(call.input(), call.output());
    let mut description: String = described
        .chars()
        .take(DESCRIPTION_CHARS_MAX)
        .map(|letter| if letter == ' ' || letter.is_ascii_graphic() { letter } else { '?' })
        .collect();
    if described.chars().nth(DESCRIPTION_CHARS_MAX).is_some() {
        description.push_str("...");
    }
    let from = call.operation.invoked.at.0;
    let _ = match (&call.operation.outcome, call.answer) {
        (Outcome::Answered { when, .. }, Some(_)) => write!(description, " ({from} to {} us)", when.at.0),
        _ => write!(description, " ({from} us, no answer)"),
    };
    description
}
