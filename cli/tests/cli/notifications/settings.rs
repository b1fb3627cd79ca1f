//! The settings of destinations: in flags, in the file for `apply`, and in `config show`.

use std::os::unix::fs::PermissionsExt as _;

use crate::harness::Place;
use crate::up::free_address;

const PAGE: &str = include_str!("../../../../docs/integrations/notifications.md");

fn with_secrets() -> Place {
    let place = Place::with_sample();
    for file in ["servicenow.password", "mail.password", "lineage.token"] {
        std::fs::write(place.path(file), "hunter2\n").unwrap();
    }
    place
}

/// `apply` and a plan send nothing, so the hosts of the examples are not contacted.
#[test]
fn the_documented_settings_are_accepted_and_shown_without_their_secrets() {
    let place = with_secrets();
    let commands: Vec<String> = PAGE
        .replace("\\\n", "")
        .lines()
        .filter_map(|line| line.strip_prefix("strongroom "))
        .map(str::to_owned)
        .collect();
    assert_eq!(commands.len(), 5);
    for command in commands {
        let words: Vec<&str> = command.split_whitespace().map(|word| word.trim_matches('\'')).collect();
        assert_eq!(place.json(&[&words[..], &["--plan"]].concat())["done"], false);
    }
    let apply = |text: &str, options: &[&str]| {
        std::fs::write(place.path("file.toml"), text).unwrap();
        let ran = place.run(&[&["apply", "file.toml"], options].concat());
        assert!(!format!("{ran:?}").contains("hunter"), "{ran:?}");
        ran
    };
    let file = PAGE.split("```toml\n").nth(1).unwrap().split("```").next().unwrap();
    assert!(apply(file, &[]).done().out.contains("password: (new)"));
    assert!(apply(file, &[]).done().out.contains("No changes."));
    std::fs::write(place.path("lineage.token"), "hunter3\n").unwrap();
    assert!(apply(file, &[]).done().out.contains("token: (old) → (new)"));
    let shown = place.run(&["config", "show"]).done().out;
    assert!(file.lines().filter(|line| !line.contains("_file")).all(|line| shown.contains(line)), "{shown}");
    assert!(shown.contains("/mail.password") && !shown.contains("hunter"), "{shown}");
    assert_eq!(apply(&shown, &["--prune"]).done().out, "No changes.\n");

    // Without the original file, the stored copy is named.
    std::fs::remove_file(place.path("mail.password")).unwrap();
    place.run(&["notify", "set", "--syslog", "none"]).done();
    let shown = place.run(&["config", "show"]).done().out;
    assert!(shown.contains("notifications/email.login") && !shown.contains("syslog"), "{shown}");
    assert_eq!(apply(&shown, &["--prune"]).done().out, "No changes.\n");
    let copy = place.room().join("notifications/email.login");
    assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o077, 0);

    let refused = apply("[notifications]\n\nsyslog = \"logs.example.net\"\n", &[]).ended_with(2);
    assert!(refused.err.contains("line 3, key notifications.syslog"), "{refused:?}");
    apply(shown.split("[notifications]").next().unwrap(), &["--prune", "--yes"]).done();
    assert!(!place.run(&["config", "show"]).done().out.contains("notifications"));
    assert_eq!(std::fs::read_to_string(copy).unwrap(), "");
}

#[test]
fn a_bad_setting_is_refused_with_its_reason() {
    let place = with_secrets();
    std::fs::write(place.path("empty"), "\n").unwrap();
    for (line, expected) in [
        ("--servicenow acme.example", "must start with https:// or http://"),
        ("--servicenow https://backup:hunter2@acme.example", "must not hold a password"),
        ("--servicenow https://backup@acme.example", "names a user, but it has no password file"),
        ("--servicenow https://acme.example/nav_to.do", "must not have a path"),
        ("--servicenow https://acme.example?group=dba", "unknown parameter `group` (known: assignment_group,"),
        ("--servicenow-password-file mail.password", "has a password file, but no URL"),
        ("--servicenow https://backup@acme.example --servicenow-password-file empty", "first line of empty is empty"),
        ("--email smtp://mail.example?to=a@example.net", "lacks the parameter `from`"),
        ("--email smtp://mail.example?from=a@example.net&to=ops", "`ops` is not a mail address"),
        ("--email smtp://mail.example?from=a@example.net&to=b@example.net%0D%0ADATA", "control character"),
        ("--email smtp+plain://a@mail.example?from=a@b&to=c@d --email-password-file mail.password", "unencrypted"),
        ("--datadog udp://agent.example?tags=a|b", "the tag `a|b`"),
        ("--datadog unix://dsd.socket", "three slashes"),
        ("--syslog udp://logs.example?facility=mail", "the facility `mail` is not one of audit,"),
        ("--syslog udp://logs.example:99999", "invalid port"),
        ("--openlineage https://lineage.example?api_key=hunter2", "unknown parameter `api_key`"),
    ] {
        let arguments: Vec<&str> = ["notify", "set", "--plan"].into_iter().chain(line.split(' ')).collect();
        let refused = place.run(&arguments).ended_with(2);
        assert!(refused.err.contains(expected) && !refused.err.contains("hunter2"), "{line}: {refused:?}");
    }
}

#[test]
fn a_password_is_kept_only_for_the_same_server_and_user() {
    let (place, address) = (with_secrets(), free_address());
    let set = |url: String, more: &[&str]| place.run(&[&["notify", "set", "--servicenow", &url], more].concat());
    set(format!("http://backup@{address}"), &["--servicenow-password-file", "servicenow.password"]).done();
    set(format!("http://backup@{address}?category=database"), &[]).done();
    set(format!("http://other@{address}"), &[]).ended_with(2);
    set(format!("http://backup@{}", free_address()), &[]).ended_with(2);
}
