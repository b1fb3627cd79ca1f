//! The tags of all tables, listed in one place so that none is assigned twice.
//!
//! Each table is defined next to its commands. A released tag is never reused for another table.

macro_rules! tags {
    ($($(#[$doc:meta])* $name:ident = $tag:literal;)*) => {
        $($(#[$doc])* pub(in crate::state) const $name: u8 = $tag;)*

        #[cfg(test)]
        pub(in crate::state) const ALL: &[u8] = &[$($name),*];
    };
}

tags! {
    /// The state machine's metadata, the only table that is excluded from the digest.
    META = 0;
    COUNTERS = 1;
    CLIENT_SESSIONS = 2;
    CLIENT_SESSION_DAYS = 3;
    CLIENT_OUTCOMES = 4;
    AUDIT_EVENTS = 5;
    AUDIT_FRONTIER = 6;
    JURISDICTIONS = 10;
    REGIONS = 11;
    SITES = 12;
    MEMBERS = 20;
    TOKENS = 30;
    CERTIFICATES = 31;
    DENIALS = 32;
    DENIED = 33;
    DEPOTS = 40;
    AGENTS = 41;
    SOURCES = 50;
    SOURCE_NAMES = 51;
    CONTRACTS = 52;
    SCHEDULES = 60;
    RUNS = 61;
    SOURCE_RUNS = 62;
    HOST_GROUPS = 63;
    EPOCHS = 70;
    UPLOADS = 71;
    HEADS = 80;
    SNAPSHOTS = 81;
    SOURCE_SNAPSHOTS = 82;
    SNAPSHOT_PACKS = 83;
    PACKS = 84;
    LIVE_PACKS = 85;
    PENDING_SNAPSHOTS = 86;
    RECEIPTS = 90;
    PACK_COPIES = 91;
    OPERATORS = 100;
    OPERATOR_IDENTITIES = 101;
    AUDIT_TILES = 110;
    AUDIT_KEYS = 120;
    AUDIT_CHECKPOINT = 121;
    RETIRED_SOURCES = 135;
    REFOUNDINGS = 140;
    HOLDERS = 141;
    CERTIFICATE_ORDER = 142;
    AGENT_NAMES = 143;
    DEPOT_NAMES = 144;
    DENIAL_ENDS = 145;
    REFUSED_REQUESTS = 146;
    AUDIT_KEYS_RETIRED = 147;
    GROUP_RULES = 165;
    TOKEN_ENDS = 170;
    FEATURES = 171;
    FAILOVER_SETTINGS = 172;
    MOVES = 173;
    RETENTION_SETTINGS = 174;
    RETENTION_TRACKING = 175;
    DELETIONS = 176;
    HOLDS = 177;
    COLLECTION_REPORTS = 178;
    SNAPSHOT_TIMES = 179;
    RESIDENCY_DEFAULTS = 180;
    POLICY_LOCKS = 181;
    POLICY_REPORTS = 182;
    HOLDINGS = 183;
    ACCESS_SETTINGS = 184;
    OPERATOR_SCOPES = 185;
    AUTHENTICATORS = 186;
    APPROVALS = 187;
    KEY_SETS = 188;
    ENDORSEMENTS = 189;
    DRILLS = 190;
    DENIAL_HORIZON = 191;
    DAMAGE = 192;
    DRILL_DEADLINES = 193;
    GUARDS = 194;
    SUSPECTS = 195;
    PENDING_COMPARISONS = 196;
    SNAPSHOT_TAGS = 203;
    WATCHED_RESTORES = 197;
    UNCONFIRMED_SNAPSHOTS = 198;
    LOGIN_EXPIRIES = 199;
    MISSED_CHANGES = 204;
    PRUNED_HISTORY = 210;
    AUDIT_BLOCKS = 220;
    AUDIT_INDEXED = 221;
    JOURNALS = 222;
    AUDIT_ATTACHMENTS = 244;
    AUDITED_NAMES = 245;
    AUDITED_CATALOGS = 246;
    OPERATOR_LOGINS = 243;
    REQUEST_EXPLANATIONS = 241;
    REQUEST_PARTS = 242;
    ERASURES = 227;
    AGENT_EPOCHS = 248;
    AGENT_ERASURES = 249;
    SHORTENED_RETENTIONS = 250;
    GUARD_GENERATION = 251;
    FORMER_AGENTS = 252;
}

/// Declares tables: name, tag, key and value.
macro_rules! tables {
    ($($(#[$doc:meta])* $name:ident = $tag:ident: $key:ty => $value:ty;)*) => {
        $(
            $(#[$doc])*
            pub struct $name;

            impl $crate::state::base::rows::Table for $name {
                const TAG: u8 = $crate::state::base::tables::$tag;
                type Key = $key;
                type Value = $value;
            }
        )*
    };
}

pub(in crate::state) use tables;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::ALL;

    #[test]
    fn no_two_tables_share_a_tag() {
        let distinct: BTreeSet<u8> = ALL.iter().copied().collect();
        assert_eq!(distinct.len(), ALL.len());
    }
}
