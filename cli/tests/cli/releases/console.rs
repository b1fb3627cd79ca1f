//! The running console still answers at each released route.

use std::collections::BTreeSet;
use std::process::Command;

use super::{assert_kept, recorded, strings};
use crate::console::settings;
use crate::harness::{Place, Ran};
use crate::up::{Running, free_address};

/// A client of a console.
#[derive(Default)]
struct Browser {
    origin: String,
    cookie: String,
    form: String,
}

impl Browser {
    /// The response, with its head, to a route such as `GET /drills`.
    fn send(&self, route: &str) -> String {
        let Self { origin, cookie, form } = self;
        let route = route.replace("{source}", "cmdb").replace(['{', '}'], "");
        let (method, path) = route.split_once(' ').unwrap();
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--show-error", "--include", "--http1.1", "--insecure", "--noproxy", "*"]);
        curl.args(["--header", &format!("Origin: {origin}"), "--header", &format!("Cookie: {cookie}")]);
        curl.args(["--request", method, "--data", form, &format!("{origin}{path}")]);
        let response = Ran::from(curl.output().unwrap()).done().out;
        assert!(!response.contains("The form was refused"), "{route}: {response}");
        response
    }
}

fn between<'a>(text: &'a str, before: &str, after: char) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("no {before} in {text}"));
    rest.split(after).next().unwrap()
}

/// Starts a console with a login provider.
fn with_provider(place: &Place, provider: &str) -> (Running, Browser) {
    let (address, login) = (free_address(), format!("roles = {{ staff = ['viewer'] }}\n{provider}"));
    let (running, _) = Running::console(place, &["--settings", &settings(place, &address, &login)]);
    (running, Browser { origin: format!("https://{address}"), ..Browser::default() })
}

/// Starts a console without providers, and logs in with the link that it prints.
fn logged_in(place: &Place) -> (Running, Browser) {
    let (running, link) = Running::console(place, &["--listen", "127.0.0.1:0"]);
    let (origin, path) = link.rsplit_once('/').unwrap();
    let mut browser = Browser { origin: origin.to_owned(), ..Browser::default() };
    between(&browser.send(&format!("GET /{path}")), "set-cookie: ", ';').clone_into(&mut browser.cookie);
    browser.form = format!("csrf={}", between(&browser.send("GET /"), "name=\"csrf\" value=\"", '"'));
    (running, browser)
}

#[test]
fn released_console_routes_still_answer() {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    let _up = Running::up(&place);
    let closed = free_address();
    let providers = [
        format!("ldap = {{ url = 'ldap://{closed}', user_base = 'dc=example' }}"),
        format!("oidc = {{ issuer = 'https://{closed}', client_id = 'console', client_secret_file = 'secret' }}"),
    ];
    let visitors = providers.map(|provider| with_provider(&place, &provider));
    for routes in recorded("console_routes") {
        let (_console, user) = logged_in(&place);
        let exists = |route: &&str| {
            if route.contains(" /login") {
                visitors.iter().any(|(_, visitor)| !visitor.send(route).contains("location: /login\r\n"))
            } else {
                assert!(user.send("GET /restores").starts_with("HTTP/1.1 200"), "the session ended before {route}");
                !user.send(route).to_lowercase().contains("there is no such page")
            }
        };
        assert!(!["GET /gone", "POST /gone", "GET /login/gone"].iter().any(exists));
        let mut routes: Vec<_> = strings(&routes).collect();
        routes.sort_by_key(|route| route.ends_with("/logout"));
        let current: BTreeSet<_> = routes.iter().copied().filter(exists).map(str::to_owned).collect();
        assert_kept("console routes", routes, &current);
    }
}
