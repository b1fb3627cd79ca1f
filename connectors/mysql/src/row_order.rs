//! The order of the rows in a table without a key, which a snapshot stores as an unordered set.
//!
//! The order is recorded apart from the records, so that it does not change their identity: sort the rows by their SQL
//! tuples, and list the distance from each row's position in the table to that of the next.

/// Both sides hold a table's tuples in memory, so larger tables are left unordered.
pub(crate) const ROWS_MAX: usize = 100_000;
pub(crate) const BYTES_MAX: usize = 16 << 20;

/// Encodes the order in which these tuples are.
pub(crate) fn encode(tuples: Vec<Vec<u8>>) -> Vec<i64> {
    let mut sorted: Vec<(Vec<u8>, i64)> = tuples.into_iter().zip(0..).collect();
    sorted.sort_unstable();
    sorted
        .into_iter()
        .scan(0, |previous, (_, position)| Some(position - std::mem::replace(previous, position)))
        .collect()
}

/// Puts tuples into an encoded order. Each is returned once, even if the order is that of other tuples.
pub(crate) fn arrange(mut tuples: Vec<Vec<u8>>, order: &[i64]) -> impl Iterator<Item = Vec<u8>> {
    tuples.sort_unstable();
    let positions = order.iter().chain(std::iter::repeat(&0)).scan(0_i64, |position, distance| {
        *position = position.saturating_add(*distance);
        Some(*position)
    });
    let mut placed: Vec<(i64, Vec<u8>)> = positions.zip(tuples).collect();
    placed.sort_unstable();
    placed.into_iter().map(|(_, tuple)| tuple)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;

    use super::*;

    proptest::proptest! {
        #[test]
        fn the_order_is_restored_and_no_row_is_lost(tuples in vec(vec(0..3_u8, 0..3), 0..20)) {
            let reversed: Vec<_> = tuples.iter().rev().cloned().collect();
            assert_eq!(arrange(reversed.clone(), &[5, -9]).count(), tuples.len());
            assert_eq!(arrange(reversed, &encode(tuples.clone())).collect::<Vec<_>>(), tuples);
        }
    }
}
