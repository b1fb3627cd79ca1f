//! Decides which access a change of an entry reopens. Pure.

use crate::entries::{ACCOUNT_CONTROL, LOCK, MEMBER, MEMBER_OF, PRIMARY_GROUP, is_secret};
use crate::wire::{Attributes, added, number, texts};

/// The object classes of entries that can log in.
pub(crate) const ACCOUNT_CLASSES: [&str; 7] =
    ["person", "organizationalPerson", "inetOrgPerson", "account", "posixAccount", "simpleSecurityObject", "user"];

/// Attributes in which each value grants something.
const GRANTS: [&str; 17] = [
    MEMBER,
    "uniqueMember",
    "memberUid",
    "roleOccupant",
    "memberURL",
    MEMBER_OF,
    "owner",
    "sshPublicKey",
    "authorizedService",
    "sudoUser",
    "sudoHost",
    "sudoCommand",
    "altSecurityIdentities",
    "msDS-KeyCredentialLink",
    "msDS-AllowedToDelegateTo",
    "msDS-AllowedToActOnBehalfOfOtherIdentity",
    "msDS-GroupMSAMembership",
];

/// Attributes that restrict an account, so that another value or none may lift the restriction.
const RESTRICTIONS: [&str; 13] = [
    "pwdStartTime",
    "pwdEndTime",
    "pwdReset",
    "pwdLockout",
    "shadowExpire",
    "loginShell",
    "gidNumber",
    "sambaAcctFlags",
    "krbPrincipalExpiration",
    "accountExpires",
    "logonHours",
    "userWorkstations",
    PRIMARY_GROUP,
];

/// Flags of `userAccountControl`.
const DISABLED: i64 = 0x2;
const PASSWORD_NOT_REQUIRED: i64 = 0x20;

fn has_class(entry: &Attributes, class: &str) -> bool {
    texts(entry, "objectClass").any(|it| it.eq_ignore_ascii_case(class))
}

fn has_flag(entry: &Attributes, flag: i64) -> bool {
    number(entry, ACCOUNT_CONTROL).is_some_and(|flags| flags & flag != 0)
}

pub(crate) fn is_account(entry: &Attributes) -> bool {
    has_password(entry) || ACCOUNT_CLASSES.iter().any(|class| has_class(entry, class)) && !has_class(entry, "contact")
}

pub(crate) fn has_password(entry: &Attributes) -> bool {
    entry.keys().any(|name| is_secret(name))
}

pub(crate) fn requires_password(entry: &Attributes) -> bool {
    has_class(entry, "simpleSecurityObject")
}

/// Whether an account is locked until an administrator unlocks it. A lock after failed logins may have expired.
fn is_disabled(entry: &Attributes) -> bool {
    texts(entry, LOCK).any(|time| time.starts_with("00000101"))
        || texts(entry, "nsAccountLock").any(|it| it.eq_ignore_ascii_case("true"))
        || has_flag(entry, DISABLED)
}

/// Describes each way in which `wanted` gives more access than `found`, which is empty for a missing entry. `show`
/// displays a value.
pub(crate) fn reopened(wanted: &Attributes, found: &Attributes, show: &dyn Fn(&[u8]) -> String) -> Vec<String> {
    let list = |values: &[Vec<u8>]| values.iter().map(|it| show(it)).collect::<Vec<_>>().join("; ");
    let mut ways = Vec::new();
    for name in GRANTS {
        let values = added(wanted, found, name);
        ways.extend((!values.is_empty()).then(|| format!("{name} gains {}", list(&values))));
    }
    if is_disabled(wanted) {
        return ways;
    }
    let differs = |name: &str| wanted.get(name) != found.get(name);
    let has_old_password = wanted.keys().any(|name| is_secret(name) && !added(wanted, found, name).is_empty());
    let events = [
        (found.is_empty() && is_account(wanted), "the deleted account exists again"),
        (is_disabled(found) || found.contains_key(LOCK) && differs(LOCK), "the locked or disabled account is unlocked"),
        (has_old_password, "the earlier password is valid again"),
        (
            has_flag(wanted, PASSWORD_NOT_REQUIRED) && !has_flag(found, PASSWORD_NOT_REQUIRED),
            "userAccountControl allows an empty password",
        ),
    ];
    ways.extend(events.into_iter().filter(|(happens, _)| *happens).map(|(_, what)| what.to_owned()));
    let other_flags = |entry| number(entry, ACCOUNT_CONTROL).map(|flags| flags & !DISABLED);
    let changed = RESTRICTIONS.into_iter().filter(|name| found.contains_key(*name));
    let changed = changed
        .chain(["pwdPolicySubentry"])
        .chain((other_flags(wanted) != other_flags(found)).then_some(ACCOUNT_CONTROL));
    for name in changed.filter(|name| !found.is_empty() && differs(name)) {
        let [from, to] =
            [found, wanted].map(|it| it.get(name).map_or_else(|| "none".to_owned(), |values| list(values)));
        ways.push(format!("{name} changes from {from} to {to}"));
    }
    ways
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ways(wanted: &str, found: &str) -> String {
        let entry = |text: &str| {
            let mut entry = Attributes::new();
            for (name, value) in text.split(' ').filter_map(|it| it.split_once('=')) {
                entry.entry(name.to_owned()).or_default().push(value.into());
            }
            entry
        };
        reopened(&entry(wanted), &entry(found), &|it| String::from_utf8_lossy(it).into_owned()).join(", ")
    }

    #[test]
    fn giving_access_is_named_and_taking_it_away_is_not() {
        for (open, closed, expected) in [
            ("member=b member=a", "member=a", "member gains b"),
            ("cn=a", "pwdAccountLockedTime=000001010000Z", "is unlocked"),
            ("pwdAccountLockedTime=20200101000000Z", "pwdAccountLockedTime=000001010000Z", "is unlocked"),
            ("userAccountControl=512", "userAccountControl=514", "is unlocked"),
            ("userPassword=old", "cn=a", "password is valid again"),
            ("cn=a", "shadowExpire=1", "shadowExpire changes from 1 to none"),
            ("objectClass=person", "", "exists again"),
        ] {
            assert!(ways(open, closed).ends_with(expected), "{open}: {}", ways(open, closed));
            assert_eq!(ways(closed, open), "");
        }
        assert_eq!(ways("userPassword=old pwdAccountLockedTime=000001010000Z", ""), "");
    }
}
