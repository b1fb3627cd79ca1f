//! Retention presets, with the origin of their periods.

use strongroom_core::contract::Retention;

/// A named retention that can be used as it is, or changed.
#[derive(Clone, Copy, Debug)]
pub struct Preset {
    /// Its name.
    pub name: &'static str,
    /// Its rules.
    pub retention: Retention,
    /// Where its periods come from.
    pub origin: &'static str,
}

const RECENT: Retention =
    Retention { last: 0, hourly: 0, daily: 30, weekly: 12, monthly: 0, yearly: 0, days_min: 0, days_max: 0 };

/// All presets. The current month counts as one, so a period of whole years needs one month more.
pub const PRESETS: [Preset; 3] = [
    Preset {
        name: "sox",
        retention: Retention { monthly: 7 * 12 + 1, ..RECENT },
        origin: "Seven years is how long auditors must keep audit records under 17 CFR 210.2-06, which implements section \
                 802 of the Sarbanes-Oxley Act. The act sets no period for backups.",
    },
    Preset {
        name: "hipaa",
        retention: Retention { monthly: 6 * 12 + 1, ..RECENT },
        origin: "Six years is how long the Security Rule's documentation must be kept under 45 CFR 164.316(b)(2)(i). The \
                 rule requires backups (164.308(a)(7)), but sets no period for them.",
    },
    Preset {
        name: "gdpr",
        retention: Retention { daily: 28, weekly: 0, days_max: 28, ..RECENT },
        origin: "The GDPR sets no period: Article 5(1)(e) allows what the purpose needs. With 28 days, a deleted record \
                 leaves the depots within 60 days, inside the three months that Article 12(3) allows at most.",
    },
];

/// The preset with a name, in any case.
pub fn named(name: &str) -> Option<Preset> {
    PRESETS.into_iter().find(|preset| preset.name.eq_ignore_ascii_case(name))
}
