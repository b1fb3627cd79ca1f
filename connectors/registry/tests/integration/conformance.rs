//! What every source promises, asked of every source there is: one suite, and a fixture for each system.

pub(crate) mod agent;
mod common;
mod files;
mod fixture;
mod mysql;
mod postgres;
pub(crate) mod reading;
mod rules;
mod sqlite;
mod tables;

/// The tests of one source: each check of the named groups, on a fixture made anew.
macro_rules! checks {
    ($module:ident::$make:ident: $($group:ident [$($check:ident),* $(,)?]),* $(,)?) => {
        $($(#[test]
        fn $check() {
            crate::conformance::$module::$make(concat!(module_path!(), "::", stringify!($check)), |fixture| {
                crate::conformance::$group::$check(fixture);
            });
        })*)*
    };
}

/// What holds for sources of any kind.
macro_rules! any_source {
    ($module:ident::$make:ident) => {
        checks! {
            $module::$make: common [
                a_cut_describes_itself,
                an_inspection_says_what_a_cut_would,
                every_record_comes_once_over_all_parts_and_lanes,
                everything_comes_back,
                nothing_changes_between_equal_snapshots,
                a_change_is_seen,
                an_empty_source_is_a_source,
                reading_ends_when_it_is_told_to,
                a_cut_that_ends_holds_nothing,
                a_capture_writes_nothing,
                the_checks_of_source_test_pass_and_write_nothing,
                what_is_not_there_is_refused,
            ],
            rules [
                a_rejected_object_is_named_and_the_rest_is_restored,
                revoked_access_stays_closed_or_the_plan_names_it,
                a_safety_copy_restores_like_a_snapshot,
            ]
        }
    };
}

/// What holds for sources of tables.
macro_rules! table_source {
    ($module:ident::$make:ident) => {
        any_source!($module::$make);
        checks! {
            $module::$make: tables [
                one_cut_while_others_commit,
                columns_keep_their_ids,
                a_class_that_changes_shape_is_read_as_it_was_or_not_at_all,
                values_of_all_sizes_come_back,
                names_may_hold_anything,
                a_keyless_class_keeps_equal_rows,
            ],
            rules [a_damaged_table_stops_neither_a_backup_nor_its_own_replacement]
        }
    };
}

mod on_postgres {
    table_source!(postgres::with);
}

mod on_mysql {
    table_source!(mysql::with);
}

mod on_sqlite_in_wal_mode {
    table_source!(sqlite::with_wal);
}

mod on_sqlite_with_a_rollback_journal {
    table_source!(sqlite::with_rollback_journal);
}

mod on_files {
    any_source!(files::with);
}
