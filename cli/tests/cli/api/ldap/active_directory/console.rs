//! Logins to the console with Active Directory.

use super::{COMPANY, PEOPLE, Samba, populate, rename, replacement, user};
use crate::console::settings;
use crate::console::visitor::Visitor;
use crate::harness::Place;
use crate::up::Running;

const PASSWORD: &str = "Only-4-this-test";

#[test]
fn slow_a_member_of_a_nested_group_logs_in_also_after_a_rename() {
    let Some(server) = Samba::start("a_member_of_a_nested_group_logs_in_also_after_a_rename") else { return };
    populate(&server);
    server.set_password("ann", PASSWORD);
    let place = Place::empty();
    place.run(&["init"]).done();
    let _up = Running::up(&place);
    let ldap = format!(
        "[roles]\n'CN=all,{COMPANY}' = ['viewer']\n[ldap]\nurl = 'ldap://{}'\nuser_base = '{PEOPLE}'\n\
         user_attribute = 'sAMAccountName'\nbind_dn = 'Administrator@corp.test'\nbind_password_file = '{}'",
        server.address,
        server.password_file()
    );
    let (_console, url) = Running::console(&place, &["--settings", &settings(&place, "127.0.0.1:0", &ldap)]);
    let log_in = |password: &str| {
        let visitor = Visitor::at(&url);
        visitor.press(&visitor.get("/login"), "Log in", &["user=Ann", &format!("password={password}")])
    };
    log_in("other").has(&["the password is wrong"]);
    log_in(PASSWORD).has(&["QR code", "<svg"]);
    // Release 0.2.0 knew people by their DN.
    std::fs::write(place.path("people/web-ann.subject"), user("ann").to_lowercase()).unwrap();
    log_in(PASSWORD).has(&["QR code"]);
    server.modify(&rename(&user("ann"), "ann-lee"));
    log_in(PASSWORD).has(&["QR code"]);
    server.modify(&replacement(&user("ann-lee"), "userAccountControl", &["514"]));
    log_in(PASSWORD).has(&["the account is disabled"]);
}
