//! LDAP, against OpenLDAP, with its own tools as the judge.

mod access;
mod active_directory;
mod differential;
mod samba;

use std::fmt::Write as _;

use strongroom_testkit::slapd::{ADMIN, BASE, Slapd};

use super::Room;
use crate::mysql::assert_prints;

const LOGIN: [&str; 2] = ["--password-file", "password"];
const ANN: &str = "uid=ann,ou=people,dc=example,dc=org";

const ROOT: &str =
    "dn: dc=example,dc=org\nobjectClass: dcObject\nobjectClass: organization\no: Example\ndc: example\n\n";

const ENTRIES: &str = "dn: ou=people,dc=example,dc=org\nobjectClass: organizationalUnit\nou: people\n
dn: uid=ann,ou=people,dc=example,dc=org\nobjectClass: inetOrgPerson\nuid: ann\ncn: Ann\ncn:: w4Rubg==\nsn: 007
userPassword: ann-password\njpegPhoto:: /9j/AAE=\ndescription: [1]\n
dn: cn=Doe\\, Jo,ou=people,dc=example,dc=org\nobjectClass: inetOrgPerson\ncn: Doe, Jo\nsn: Doe\nuid: jo\n
dn: cn=admins,dc=example,dc=org\nobjectClass: groupOfNames\ncn: admins
member: UID=Ann, ou=People,dc=example,dc=org\nmember: cn=Doe\\, Jo,ou=people,dc=example,dc=org\nmember: cn=x,dc=elsewhere\n\n";

/// The LDIF that replaces the values of an attribute.
fn replacement(dn: &str, name: &str, values: &[&str]) -> String {
    let lines: Vec<String> = values.iter().map(|value| format!("{name}: {value}\n")).collect();
    format!("dn: {dn}\nchangetype: modify\nreplace: {name}\n{}\n", lines.concat())
}

fn deletion(dn: &str) -> String {
    format!("dn: {dn}\nchangetype: delete\n\n")
}

fn directory(test: &str) -> Option<Slapd> {
    let (server, mut ldif, mut parent) = (Slapd::start(test)?, format!("{ROOT}{ENTRIES}"), BASE.to_owned());
    // More entries than a batch, below containers that a batch may lack.
    for level in 0..4 {
        parent = format!("ou=level{level},{parent}");
        write!(ldif, "dn: {parent}\nobjectClass: organizationalUnit\n\n").unwrap();
        (0..60).for_each(|it| write!(ldif, "dn: cn=role{it},{parent}\nobjectClass: organizationalRole\n\n").unwrap());
    }
    server.modify(&ldif);
    Some(server)
}

#[test]
fn a_restored_directory_has_the_same_entries_and_accepts_a_login() {
    const TEST: &str = "a_restored_directory_has_the_same_entries_and_accepts_a_login";
    let Some((source, target)) = directory(TEST).zip(Slapd::start(TEST)) else { return };
    let tls = format!("ldaps://localhost:{}/{BASE}?bind_dn={ADMIN}&with_hashes=true&page_size=7", source.tls_port);
    assert_prints(&Room::new(&tls, &LOGIN).backup().ended_with(1), &["SR0040"]);
    let room = Room::backed_up(&format!("{tls}&ca_file={}", source.authority.file().display()), &LOGIN);
    target.modify(&ROOT.replace("Example", "Other\ndescription: made by an installer"));
    let url = format!(
        "ldap://localhost:{}/{BASE}?bind_dn={ADMIN}&starttls=true&ca_file={}",
        target.port,
        target.authority.file().display()
    );
    assert_prints(&room.restore(&url, &LOGIN).done(), &["every record was read back"]);
    assert_eq!(target.entries(), source.entries());
    assert!(target.accepts(ANN, "ann-password") && !target.accepts(ANN, "other"));
    assert_prints(&room.restore(&url, &LOGIN).ended_with(2), &["SR0050"]);
    assert!(!room.run(&["verify", "app@latest"]).done().out.contains("group member"));
}

#[test]
fn single_entries_come_back_and_passwords_are_left_alone() {
    let Some(server) = directory("single_entries_come_back_and_passwords_are_left_alone") else { return };
    let room = Room::backed_up(&server.url(), &LOGIN);
    assert!(!format!("{:?}", room.records()).contains("ann-password"));
    room.assert_masks(&["uid=ann", "uid=Ann", "Doe, Jo"], "inetOrgPerson");
    let moved = format!(
        "dn: {ANN}\nchangetype: modify\nreplace: mail\nmail: ann@example.org\n\n\
         dn: {ANN}\nchangetype: modrdn\nnewrdn: uid=anne\ndeleteoldrdn: 1\nnewsuperior: {BASE}\n"
    );
    room.assert_repairs(|| server.entries(), || server.modify(&moved), &["--record", "ldap_entry:uid=ann"]);
    assert!(server.accepts(ANN, "ann-password"));

    let jo = format!("dn: cn=Doe\\, Jo,ou=people,{BASE}\n");
    let damage = || server.modify(&format!("{jo}changetype: delete\n\ndn: cn=admins,{BASE}\nchangetype: delete\n"));
    room.assert_repairs(|| server.entries(), damage, &["--record", "ldap_entry:cn=admins", "--with-references"]);

    server.modify(&format!("{jo}changetype: delete\n"));
    room.backup().done();
    assert_prints(&room.run(&["verify", "app@latest"]), &["group member", "cn=admins"]);
    // Another person has the name by now.
    server.modify(&format!("{jo}objectClass: inetOrgPerson\nsn: Other\nuserPassword: other\n"));
    assert_prints(&room.restore("app", &["--record", "ldap_entry:uid=jo"]).ended_with(1), &["SR0054"]);
    room.run(&["restore", "app@latest~1", "--to", "app", "--replace", "--yes"]).done();
    assert!(!server.accepts(&format!("cn=Doe\\, Jo,ou=people,{BASE}"), "other") && server.accepts(ANN, "ann-password"));
}

#[test]
fn a_newer_entry_with_the_same_uid_is_a_namesake() {
    let Some(server) = Slapd::start("a_newer_entry_with_the_same_uid_is_a_namesake") else { return };
    let person =
        |name: &str| format!("dn: cn={name},{BASE}\nobjectClass: inetOrgPerson\ncn: {name}\nsn: Doe\nuid: jo\n\n");
    server.modify(&[ROOT, &person("Jo")].concat());
    let (room, intact) = (Room::backed_up(&server.url(), &LOGIN), server.entries());
    server.modify(&deletion(&format!("cn=Jo,{BASE}")));
    server.modify(&person("Joanna"));
    room.assert_replaces_namesake("ldap_entry:uid=jo");
    assert_eq!(server.entries(), intact);
}

#[test]
fn an_erased_entry_is_left_out_of_a_restore_and_of_its_undo() {
    let Some(server) = directory("an_erased_entry_is_left_out_of_a_restore_and_of_its_undo") else { return };
    let room = Room::backed_up(&server.url(), &LOGIN);
    server.modify(&replacement(ANN, "mail", &["ann@example.org"]));
    let replace = ["restore", "app@latest", "--to", "app", "--replace", "--yes", "--json"];
    let summary = room.run(&replace).done().documents().pop().unwrap();
    room.run(&["erasure", "add", "app", "ldap_entry:uid=ann", "--reason", "asked"]).done();
    server.modify(&deletion(ANN));
    let entries = server.entries();
    room.run(&["restore", "--undo", summary["restore"].as_str().unwrap(), "--to", "app", "--yes"]).done();
    room.run(&replace).done();
    assert_eq!(server.entries(), entries);
}

#[test]
fn a_size_limit_makes_the_snapshot_incomplete_and_a_wrong_login_fails() {
    let Some(server) = directory("a_size_limit_makes_the_snapshot_incomplete_and_a_wrong_login_fails") else { return };
    let anonymous = format!("ldap://127.0.0.1:{}/{BASE}", server.port);
    assert_prints(&Room::new(&anonymous, &[]).backup().ended_with(3), &["after 5 entries", "sizeLimitExceeded"]);
    assert_prints(&Room::new(&server.url(), &[]).backup().ended_with(1), &["SR0031", "no password"]);
    assert_prints(
        &Room::new(&format!("{anonymous}?bind_dn={ANN}"), &LOGIN).backup().ended_with(1),
        &["invalidCredentials"],
    );
    assert_prints(
        &Room::new(&anonymous.replace("/dc=", "/ou=none,dc="), &[]).backup().ended_with(1),
        &["noSuchObject"],
    );
}

#[test]
fn a_drill_restores_into_a_given_directory_and_binds_to_it() {
    const TEST: &str = "a_drill_restores_into_a_given_directory_and_binds_to_it";
    let Some((source, target)) = directory(TEST).zip(Slapd::start(TEST)) else { return };
    let room = Room::backed_up(&format!("{}&with_hashes=true", source.url()), &LOGIN);
    let bind = |name: &str, password: &str| {
        let server = format!("ldap://127.0.0.1:{}", target.port);
        format!(
            "[[command]]\nname = '{name}'\nrun = ['ldapwhoami', '-x', '-H', '{server}', '-D', '{ANN}', '-w', '{password}']\n"
        )
    };
    let drill = |replace: bool, commands: String| {
        let target = format!("[[target]]\nurl = '{}'\npassword_file = 'password'\nreplace = {replace}", target.url());
        std::fs::write(room.0.path("bind.toml"), format!("source = 'app'\n{target}\n{commands}")).unwrap();
        room.run(&["drill", "run", "bind.toml"])
    };
    drill(false, bind("bind", "ann-password")).done();
    assert_eq!(target.entries(), source.entries());
    assert_prints(&drill(false, String::new()).ended_with(2), &["replace = true"]);
    assert_prints(&drill(true, bind("wrong bind", "other")).ended_with(26), &["Invalid credentials"]);
}

#[test]
fn a_revert_keeps_a_later_edit_of_the_same_entry() {
    let Some(server) = directory("a_revert_keeps_a_later_edit_of_the_same_entry") else { return };
    let set = |name: &str, value: &str| {
        server.modify(&format!("dn: {ANN}\nchangetype: modify\nreplace: {name}\n{name}: {value}\n"));
    };
    let damage = || {
        set("sn", "bad");
        server.modify(&format!("dn: cn=admins,{BASE}\nchangetype: delete\n"));
        server.modify(&format!("dn: cn=extra,{BASE}\nobjectClass: organizationalRole\n"));
    };
    Room::new(&server.url(), &LOGIN).assert_reverts(|| server.entries(), damage, |title| set("title", title));
    assert!(server.accepts(ANN, "ann-password"));
}
