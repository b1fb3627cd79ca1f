//! Bad scenarios are refused with their key and line, and odd ones run.

use std::fmt::Write;

use strongroom_simulator::{SCENARIO_BYTES_MAX, Scenario, SeedsError};

use crate::{CLUSTER, gone, simulate};

/// Checks the error for a text, in which `#!` marks the line that it must name.
fn assert_refused(text: &str, key: &str, words: &str) {
    let error = Scenario::parse(text).map(drop).expect_err(text);
    let line = text.lines().position(|it| it.contains("#!")).map(|it| it + 1);
    assert_eq!((error.line, error.key.as_deref()), (line, Some(key)), "{error}");
    assert!(error.problem.contains(words), "{error}");
}

#[test]
fn a_bad_key_or_value_is_named_with_its_line() {
    let cases = [
        ("rop = \"1h\" #!", "sources.cmdb.rop", "expected one of `agent`"),
        ("rpo = \"soon\" #!", "sources.cmdb.rpo", "write it as 90s"),
        ("rpo = \"5s\" #!", "sources.cmdb.rpo", "give 1m to 366d"),
        ("size = \"4G\" #!", "sources.cmdb.size", "ambiguous"),
        ("size = \"9PB\" #!", "sources.cmdb.size", "100TB"),
        ("records = -1 #!", "sources.cmdb.records", "not negative"),
        ("priority = 101 #!", "sources.cmdb.priority", "0 to 100"),
        ("standby = \"rome\" #!", "sources.cmdb.standby", "has berlin, paris"),
        ("count = 9223372036854775807 #!", "sources.cmdb.count", "50,000"),
        ("count = 50000\n[sources.more] #!\nagent = \"paris\"", "sources.more", "at most 50,000"),
        ("count = 1\n[sources.cmdb-1] #!\nagent = \"paris\"", "sources.cmdb-1", "rename"),
        ("[sources.other] #!\nrpo = \"1h\"", "sources.other", "missing key `agent`"),
        ("[sources.x]\nagent = \"paris\"\nregions = 2 #!", "sources.x.regions", "give 1 to 1"),
        ("[sources.x]\nagent = \"paris\"\njurisdictions = [\"UK\"] #!", "sources.x.jurisdictions", "ISO 3166"),
        ("[sites.rome] #!\nregion = \"it\"", "sites.rome.jurisdiction", "one site of each region"),
        ("[sites.tours]\nregion = \"fr\"\njurisdiction = \"DE\" #!", "sites.tours.jurisdiction", "site paris"),
        ("[sites.lyon]\nregion = \"fr\"\nroles = [\"boss\"] #!", "sites.lyon.roles", "`depot`"),
        ("[depots.paris] #!\nsite = \"paris\"", "depots.paris", "already define"),
        ("[depots.d]\nsite = \"rome\" #!", "depots.d.site", "does not exist"),
        ("[network]\nbandwidth = 0 #!", "network.bandwidth", "above 0"),
        ("[network]\nbandwidth = \"fast\" #!", "network.bandwidth", "100Mbit/s"),
        ("[network]\nloss = \"NaN%\" #!", "network.loss", "30%"),
        ("[[links]]\nbetween = [\"paris\"] #!", "links.between", "two sites"),
    ];
    for (more, key, words) in cases {
        assert_refused(&format!("{CLUSTER}{more}"), key, words);
    }
}

#[test]
fn a_bad_fault_is_named_with_its_line() {
    let cases = [
        ("\nregion = \"it\" #!\nis = \"gone\"", "faults.region", "has at, de, fr"),
        ("\nregion = \"de\"\nis = \"full\" #!", "faults.is", "for a depot"),
        ("\nregion = \"de\"\nsite = \"paris\" #!", "faults.site", "two faults"),
        (" #!\nregion = \"de\"", "faults", "is, clock"),
        (" #!\nis = \"gone\"", "faults", "region, site"),
        ("\nregion = \"de\"\nloss = \"5%\" #!", "faults.loss", "does not apply"),
        ("\nsite = \"paris\"\nclock = \"7m\" #!", "faults.clock", "7m ahead"),
        ("\nquorum = \"gone\" #!", "faults.quorum", "\"lost\""),
        ("\nquorum = \"lost\"\nfor = 0 #!", "faults.for", "out of range"),
        ("\nquorum = \"lost\"\nuntil = 0 #!", "faults.until", "unknown key"),
    ];
    for (fault, key, words) in cases {
        assert_refused(
            &format!("{CLUSTER}{}[[faults]]{fault}\nat = \"02:00\"", gone("depot", "paris", "1:00")),
            key,
            words,
        );
    }
    for (at, words) in [("noon", "day 2 02:00"), ("day 2 02:00", "longer `duration`")] {
        assert_refused(&format!("{CLUSTER}[[faults]]\nquorum = \"lost\"\nat = \"{at}\" #!"), "faults.at", words);
    }
}

#[test]
fn a_scenario_past_a_limit_is_refused() {
    assert_refused(&format!("duration = \"91d\" #!\n{CLUSTER}"), "duration", "90d");
    assert_refused(&format!("duration = \"1w\" #!\n{CLUSTER}every = \"1m\"\ncount = 9000"), "duration", "20,000,000");
    assert_refused(&format!("seeds = 1001 #!\n{CLUSTER}"), "seeds", "1 to 1000");
    assert_refused("", "sites", "coordinator");
    let mut sites = "[sites] #!\n".to_owned();
    (0..201).for_each(|number| writeln!(sites, "s{number}.region = \"r\"").unwrap());
    assert_refused(&sites, "sites", "at most 200");
    assert!(Scenario::parse(&" ".repeat(SCENARIO_BYTES_MAX + 1)).unwrap_err().problem.contains("16 MiB"));
    assert_eq!(Scenario::parse(CLUSTER).unwrap().first_seeds(0), Err(SeedsError { count: 0, max: 1_000 }));
    assert_eq!(Scenario::parse("seeds = 1\n[sites\n").unwrap_err().line, Some(2));
}

#[test]
fn extreme_numbers_do_not_overflow() {
    let huge = "size = \"100TB\"\nchange_per_day = \"100TB\"\nrecords = 1_000_000_000_000";
    for keys in [huge, "size = \"100TB\"\nchange_per_day = \"100TB\"\nrecords = 0", "size = 0"] {
        for rate in ["1", "\"18000PB\""] {
            let count = if rate == "1" { 1 } else { i64::MAX };
            let text = format!(
                "seeds = 1\n{CLUSTER}standby = \"paris\"\nevery = \"1m\"\n{keys}\n[network]\nbandwidth = {rate}\n\
                 [failover]\nrepair_rate = {rate}\nreaction = 0\nrepair_delay = 0\n[rates]\ndownload_rate = {rate}\n\
                 restore_records_per_s = {count}\nbackup_records_per_s = {count}\n{}",
                gone("region", "de", "00:30")
            );
            let report = simulate(&text);
            assert!(report.sources[0].rpo_ms.worst <= report.duration_ms + 60_000, "{text}");
            assert!(strongroom_simulator::html(&report).contains("cmdb"));
        }
    }
}

#[test]
fn jurisdictions_are_groups_or_countries_in_either_case() {
    let with = |jurisdictions: &str| {
        let cluster = CLUSTER.replace("\"EU\"", jurisdictions).replace("depots = [\"berlin\", \"paris\"]", "");
        let report = simulate(&format!("{cluster}[jurisdictions]\ndach = [\"de\", \"AT\", \"CH\"]"));
        report.sources[0].depots_before.clone()
    };
    assert_eq!(with("\"DACH\""), ["berlin", "vienna"]);
    assert_eq!(with("\"fr\", \"at\""), ["paris", "vienna"]);
}
