//! Limits login attempts for each user name and each address. Pure.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

const WINDOW: Duration = Duration::from_mins(5);
const PER_USER_MAX: usize = 5;
const PER_ADDRESS_MAX: usize = 20;
/// Bounds the memory: while this many recent attempts have failed, nobody can log in.
const ALL_MAX: usize = 10_000;

/// The attempts of the last five minutes that have not succeeded.
#[derive(Default)]
pub(crate) struct Attempts(VecDeque<(Duration, IpAddr, String)>);

/// Directories ignore case and spaces in user names, so the limit must too.
fn canonical(user: &str) -> String {
    user.to_lowercase().split_whitespace().collect()
}

impl Attempts {
    /// Counts an attempt before it is made, so that parallel ones count too. Returns whether it is allowed.
    /// `now` is the time since the console started.
    pub(crate) fn admit(&mut self, now: Duration, address: IpAddr, user: &str) -> bool {
        self.0.retain(|(time, ..)| now.saturating_sub(*time) < WINDOW);
        let user = canonical(user);
        let of_user = self.0.iter().filter(|(_, _, name)| !user.is_empty() && *name == user).count();
        let of_address = self.0.iter().filter(|(_, from, _)| *from == address).count();
        let is_allowed = of_user < PER_USER_MAX && of_address < PER_ADDRESS_MAX && self.0.len() < ALL_MAX;
        self.0.extend(is_allowed.then_some((now, address, user)));
        is_allowed
    }

    /// Takes back an attempt that has succeeded.
    pub(crate) fn succeed(&mut self, address: IpAddr, user: &str) {
        let user = canonical(user);
        if let Some(at) = self.0.iter().rposition(|(_, from, name)| *from == address && *name == user) {
            self.0.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_and_an_address_are_limited_for_five_minutes() {
        let (mut attempts, now) = (Attempts::default(), Duration::ZERO);
        let address = |last: u8| IpAddr::from([10, 0, 0, last]);
        assert!((0..5).all(|last| attempts.admit(now, address(last), "ann")));
        assert!(!attempts.admit(now, address(9), " Ann"));
        assert!(attempts.admit(WINDOW, address(9), "ann"));
        let admitted = (0..30).filter(|user| attempts.admit(WINDOW, address(7), &format!("user-{user}")));
        assert_eq!(admitted.count(), PER_ADDRESS_MAX);
    }
}
