//! Recognises writes that give a user access again. Pure.

use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;

/// Tables of grants, each with the fields for the holder and for what is granted.
const GRANTS: [(&str, &str, &str); 3] = [
    ("sys_user_grmember", "user", "group"),
    ("sys_user_has_role", "user", "role"),
    ("sys_group_has_role", "group", "role"),
];

pub(crate) fn controls_access(table: &str) -> bool {
    table == "sys_user" || GRANTS.iter().any(|(name, ..)| *name == table)
}

/// The access that a write to a table of users or grants reopens.
pub(crate) fn reopened(table: &str, write: &Write) -> Option<Finding> {
    let (wanted, found) = match write {
        Write::Create(wanted) => (wanted, None),
        Write::Update { wanted, found } => (wanted, Some(found)),
        Write::Delete(_) => return None,
    };
    if let Some((_, holder, granted)) = GRANTS.iter().find(|(name, ..)| *name == table) {
        let is_new = found.is_none_or(|found| [holder, granted].iter().any(|it| field(found, it) != field(wanted, it)));
        let message = format!("it gets the {granted} {}", field(wanted, granted));
        return is_new.then(|| Caveat::ReopensAccess.finding(format!("{holder} {}", field(wanted, holder)), message));
    }
    let can_log_in = |user: &Document| field(user, "active") == "true" && field(user, "locked_out") != "true";
    let message =
        if found.is_some() { "the user is activated or unlocked" } else { "the user is re-created as active" };
    (can_log_in(wanted) && !found.is_some_and(can_log_in))
        .then(|| Caveat::ReopensAccess.finding(field(wanted, "user_name"), message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn activations_and_grants_are_named_and_their_removal_is_not() {
        let row = |fields: [(&str, &str); 2]| Document::from(fields.map(|(name, it)| (name.to_owned(), it.to_owned())));
        let user = |active| row([("user_name", "ann"), ("active", active)]);
        let update = |from, to| reopened("sys_user", &Write::Update { wanted: user(to), found: user(from) });
        assert_eq!(update("false", "true").unwrap().subject, "ann");
        assert_eq!(update("true", "false").or_else(|| update("true", "true")), None);
        let grant = row([("user", "1"), ("role", "2")]);
        assert_eq!(reopened("sys_user_has_role", &Write::Create(grant.clone())).unwrap().subject, "user 1");
        assert_eq!(reopened("sys_user_has_role", &Write::Delete(grant)), None);
    }
}
