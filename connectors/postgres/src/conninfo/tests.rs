//! Connection strings, resolved in a made-up environment.

use std::os::unix::fs::PermissionsExt as _;

use super::*;

fn environment(variables: &[(&str, &str)]) -> Environment {
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    Environment { variables, user: Some("ann".into()) }
}

#[test]
fn every_form_resolves_to_a_url() {
    for (typed, url) in [
        ("postgres://bob@db/cmdb?sslmode=disable", "postgres://bob@db/cmdb?sslmode=disable"),
        ("postgres://db", "postgres://ann@db/ann"),
        ("postgresql+psycopg2://bob:p%40ss@db:5433/cmdb", "postgres://bob:p%40ss@db:5433/cmdb"),
        ("host=db port = 5433 dbname='my \\'db' user=bob", "postgres://bob@db:5433/my%20%27db"),
        ("host=/run/pg dbname=cmdb", "postgres:///cmdb?host=/run/pg&user=ann"),
        ("jdbc:postgresql://db/cmdb?user=bob&prepareThreshold=0", "postgres://bob@db/cmdb"),
        ("jdbc:postgresql:cmdb?ssl", "postgres://ann@localhost/cmdb?sslmode=verify-full"),
        ("POSTGRES://[::1]:1,two/cmdb?user=b@c", "postgres:///cmdb?host=::1,two&port=1,&user=b%40c"),
    ] {
        assert!(is_connection_string(typed), "{typed}");
        assert_eq!(resolve_in(typed, &environment(&[])).unwrap(), url);
        assert_eq!(resolve_in(url, &environment(&[])).unwrap(), url);
    }
}

#[test]
fn the_string_beats_the_service_which_beats_the_variables() {
    let home = tempfile::tempdir().unwrap();
    let services = "[other]\nhost=wrong\n\n[cmdb]\n# host=wrong\nhost=db\ndbname=wrong\npassword=s3cret\n";
    std::fs::write(home.path().join(".pg_service.conf"), services).unwrap();
    let variables = [("HOME", home.path().to_str().unwrap()), ("PGHOST", "wrong"), ("PGPORT", "5444")];
    let environment = environment(&variables);
    let url = resolve_in("service=cmdb dbname=netbox", &environment).unwrap();
    assert_eq!(url, "postgres://ann@db:5444/netbox?service=cmdb");
    assert_eq!(environment.password(&parse(&url).unwrap(), [""; 4]).as_deref(), Some("s3cret"));
    assert!(resolve_in("service=none", &environment).unwrap_err().to_string().contains("service none"));
}

#[test]
fn the_first_matching_line_of_a_private_password_file_counts() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join(".pgpass");
    std::fs::write(&file, "db:5432:other:*:wrong\n*:5432:cmdb:ann:a\\:b\\\\c\n*:*:*:*:last\n").unwrap();
    let environment = environment(&[("HOME", home.path().to_str().unwrap())]);
    let password = |mode| {
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        environment.password(&Parameters::new(), ["db", "5432", "cmdb", "ann"])
    };
    assert_eq!(password(0o600).as_deref(), Some("a:b\\c"));
    assert_eq!(password(0o640), None);
}

#[test]
fn neither_a_redacted_string_nor_an_error_shows_a_secret() {
    for typed in [
        "postgres://ann:s3cret@db/cmdb",
        "postgres://ann:a@s3cret@db/cmdb",
        "postgres://ann:1/s3cret@db/cmdb",
        "postgres://ann:1/x?s3cret@db/cmdb",
        "postgres://ann:1/x?s3cret@db/cmdb?a=b",
        "postgres://ann:1#s3cret@db/cmdb",
        "postgres://ann:s3cret/cmdb",
        "postgres://db/cmdb?token=s3cret&api_key=s3cret&%70assword=s3cret",
        "jdbc:postgresql://db/cmdb?password=s3cret",
        "host=db password=s3cret",
        "host=db password=two s3cret user=ann",
        "host=db password='s3cret",
    ] {
        let error = crate::Endpoint::parse(typed, None).err().map(|error| format!("{error:?}"));
        let shown = format!("{} {error:?}", redacted(typed));
        assert!(!shown.contains("s3cret"), "{typed} became {shown}");
    }
    assert_eq!(redacted("host=db user=ann password=x dbname=a"), "postgres://ann:***@db/a");
}
