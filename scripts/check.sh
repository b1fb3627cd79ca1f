#!/usr/bin/env bash
# Everything that has to hold before a change is handed in.
#
#   scripts/check.sh                  the gate: install what is missing, where that is allowed, then check
#   scripts/check.sh --full           the gate, then all of the parts below
#   scripts/check.sh --full PART...   these parts alone; `gate` can be named too
#   scripts/check.sh --no-install ... list everything that is missing instead of installing it
#
#   sweeps       every point of each fault sweep; the gate and `slow` try a fixed sample
#   kills        a hundred kills of members, depots and agents on separate hosts
#   mutants      the simulation must find every seeded defect
#   seeds        5,000 seeds of the regional simulation, and 300 of the others; the gate tries 10
#   unattended   years of stepped wall clock on real processes: absences, expiring certificates, damage, full volumes
#   upgrade      a three-site cluster of the previous release, built from git, is upgraded one host at a time
#   docs         the documentation of the crates builds without a warning
#   slow         all other tests that .config/nextest.toml keeps out of the gate
#   postgresql   the PostgreSQL tests on other server versions, and restores from each version into newer ones
#   mysql        the MySQL tests on MySQL 8.0 and 8.4 and MariaDB 11.8, and restores between all of them
#   opensearch   the OpenSearch tests on OpenSearch 3; `slow` uses OpenSearch 2
#   samba        Active Directory, on a Samba domain controller; needs root
#   packages     install, upgrade and removal of the packages on a clean Debian
#   ansible      the Ansible collection, on a cluster of local directories
#   kubernetes   the Helm chart, on a kube-apiserver and as local processes
#   image        the final stage of the container image is built with buildah, and inspected; needs root
#   fips         a backup and a restore with a program that has the FIPS module
#   airflow      the Airflow provider and its example DAG
#   pipelines    the example pipelines for Jenkins and GitHub Actions
#   applications objects deleted through a running NetBox, CKAN and Hive Metastore come back whole
#   fuzz         coverage-guided fuzzing of every decoder
#
# Nothing in the source tree is written; `just fix` does that. A prerequisite whose installation fails makes the run
# fail. One that this host can't install is listed at the end, with the way to get it and the tests that did not run.
# Downloads are kept in ${XDG_CACHE_HOME:-~/.cache}/strongroom.
#
#   STRONGROOM_CORPORA                 folder of the public corpora; tests that need it say so if it is not there
#   STRONGROOM_EMULATORS               folder of the object stores and key providers for tests; below the user's caches unless given
#   STRONGROOM_FUZZ_SECONDS            how long each decoder is fuzzed, 10 unless given
#   PROPTEST_RNG_SEED                  seed of the property tests, 1 unless given
#   STRONGROOM_REQUIRE_ADVISORIES=1    fail, instead of saying so, when the advisory database can't be reached

set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
export LC_ALL=C

readonly FULL_PARTS=(sweeps kills mutants seeds unattended upgrade docs slow postgresql mysql opensearch samba packages ansible kubernetes image fips airflow pipelines applications fuzz)
readonly USAGE="usage: scripts/check.sh [--no-install] [--full [PART...]], where PART is one of: gate ${FULL_PARTS[*]}"

# Filters of nextest for the parts that have a name of their own.
readonly KILLS='test(/^sites::kills::/)'
readonly SIMULATIONS='package(strongroom-chaos-tests) & test(/^(simulation|reach)::/)'
readonly MUTANTS='test(/^mutants::/)'
readonly UNATTENDED='test(unattended)'
readonly SAMBA='test(/^api::ldap::active_directory::/)'
readonly UPGRADE='test(/^releases::rolling_upgrade::/)'

readonly PREVIOUS_RELEASE=6ac7e277

readonly CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/strongroom
readonly EMULATORS=${STRONGROOM_EMULATORS:-$CACHE/emulators}
export STRONGROOM_READER_PYTHON=$CACHE/reader/bin/python
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
# Many tests wait for servers and timers, so there are more of them at a time than processors.
export NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$(($(nproc) * 2))}
unset STRONGROOM_COMPLETE_SWEEPS
# Incremental compilation slows down a build from nothing, so it stays on only where earlier builds have used it.
if ! compgen -G "${CARGO_TARGET_DIR:-target}/debug/incremental/*" >/dev/null; then
    export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
fi

readonly CARGO_BIN="${CARGO_HOME:-$HOME/.cargo}/bin"
export PATH="$PATH:$CARGO_BIN"

scratch=$(mktemp -d) || exit 1
trap 'wait; rm -rf "$scratch"' EXIT

# Tests append to this file what they could not run, one "test: reason" a line.
export STRONGROOM_NOT_RUN_FILE="$scratch/not-run"
: >"$STRONGROOM_NOT_RUN_FILE"

# Sweeps append to this file what they covered.
export STRONGROOM_SWEEPS_FILE="$scratch/sweeps"
: >"$STRONGROOM_SWEEPS_FILE"

may_install=yes
parts=(gate)
other_servers=""
summary=()
failures=0

# shellcheck source=scripts/prerequisites.sh
. scripts/prerequisites.sh

main() {
    parse_arguments "$@"
    start_installing
    local part
    for part in "${parts[@]}"; do
        "part_$part"
    done
    conclude
}

parse_arguments() {
    local argument is_full=no named=()
    for argument in "$@"; do
        case "$argument" in
            --help | -h) sed -n '2,/^$/s/^# \?//p' scripts/check.sh && exit 0 ;;
            --no-install) may_install=no ;;
            --full) is_full=yes ;;
            *)
                [[ $is_full == yes && $(type -t "part_$argument") == function ]] || stop "Unexpected argument '$argument'. $USAGE"
                named+=("$argument")
                ;;
        esac
    done
    if ((${#named[@]})); then
        parts=("${named[@]}")
    elif [[ $is_full == yes ]]; then
        parts+=("${FULL_PARTS[@]}")
    fi
}

is_chosen() {
    [[ " ${parts[*]} " == *" $1 "* ]]
}

# ---- the parts --------------------------------------------------------------------------------------------------------

part_gate() {
    check "lock file" lock_file
    check "formatting" cargo fmt --all --check
    check "lints" cargo clippy --workspace --all-targets --locked -- -D warnings
    build_tests
    check "lints of Python, shell and JavaScript" env PATH="$CACHE/linters/bin:$CACHE/browser/node_modules/.bin:$PATH" scripts/lint.sh
    # Only doc tests have a line number in their name. With `--doc`, Cargo would compile the large crates a second time.
    check "doc tests" cargo test --workspace --locked --quiet -- '(line'
    check "tests" cargo nextest run --workspace --locked
    check "alerts and dashboard" deploy/observability/test.sh
    check "licences, bans and sources" cargo deny --locked check --hide-inclusion-graph licenses bans sources
    check_advisories
}

part_sweeps() {
    build_tests
    NEXTEST_PROFILE=exhaustive STRONGROOM_COMPLETE_SWEEPS=1 check "complete sweeps" run_tests 'test(sweep)'
}

part_kills() {
    build_tests
    check "a hundred kills" run_tests "$KILLS"
}

part_mutants() {
    build_tests
    check "mutants" run_simulations "$MUTANTS"
}

part_seeds() {
    build_tests
    STRONGROOM_SEEDS=0..300 check "seeds of members, and of agents and depots" \
        run_simulations "$SIMULATIONS - test(::regions::every_seed_)"
    # Batches stay well within the timeout of one test, also on a busy machine.
    local first
    for ((first = 0; first < 5000; first += 250)); do
        STRONGROOM_SEEDS=$first..$((first + 250)) check "seeds from $first" run_simulations 'test(::regions::every_seed_)'
    done
}

part_unattended() {
    build_tests
    check "unattended operation" run_tests "$UNATTENDED"
}

# Builds the previous release's program without its optimisation settings, which would take much longer.
build_previous_release() {
    local program=$1 source=$scratch/$PREVIOUS_RELEASE
    [[ ! -x $program ]] || return 0
    mkdir -p "$source" && git archive "$PREVIOUS_RELEASE" | tar -x -C "$source" || return 1
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    (cd "$source" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --package strongroom --target-dir target) &&
        install -D "$source/target/debug/strongroom" "$program"
}

part_upgrade() {
    build_tests
    local program=$CACHE/release-$PREVIOUS_RELEASE/strongroom
    check "build of the previous release" build_previous_release "$program"
    STRONGROOM_PREVIOUS_RELEASE=$program check "upgrade of a running cluster" run_tests "$UPGRADE"
}

part_docs() {
    finish_installing
    check "documentation" env RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked
}

# Defined as the remainder, so that every test belongs to the gate or to a part.
part_slow() {
    build_tests
    check "slow tests" run_tests "not (default() | $KILLS | $MUTANTS | $SIMULATIONS | $UNATTENDED | $UPGRADE | $SAMBA)"
}

part_postgresql() {
    local -x NEXTEST_PROFILE=exhaustive
    build_tests
    find_other_servers
    [[ -z $other_servers ]] || check "tests on other versions of PostgreSQL" test_other_servers
    [[ -z $other_servers ]] || check "restores from each version into newer ones" test_upgrades
    # One version at a time: a hundred restores on each of them would exceed the timeout of one test.
    local server directories
    IFS=: read -ra directories <<<"$other_servers"
    for server in "${directories[@]}"; do
        PATH="$PATH:$server/bin" STRONGROOM_PG_SERVERS=$server check "continuous protection on ${server##*/}" \
            run_tests 'test(/^continuous::.*(postgres|every_reader_opens|the_slot_follows|a_dropped_table)/)'
    done
}

part_mysql() {
    local -x NEXTEST_PROFILE=exhaustive
    build_tests
    local name names=() servers=""
    for name in $MYSQL_VERSIONS; do names+=("mysql-$name"); done
    for name in "${names[@]}" "mariadb-$NEWER_MARIADB_VERSION"; do
        if [[ -x $CACHE/$name/bin/mysqld || -x $CACHE/$name/sbin/mariadbd ]]; then
            servers+="${servers:+:}$CACHE/$name"
            STRONGROOM_MYSQL_SERVERS=$CACHE/$name check "tests on $name" \
                run_tests 'test(mysql) | test(/^catalogs::/) | test(::a_lost_segment_ends_the_journal_)'
        else
            echo "tests on $name: it is not installed" >>"$STRONGROOM_NOT_RUN_FILE"
        fi
    done
    [[ -n $servers ]] || return 0
    STRONGROOM_MYSQL_SERVERS=$servers:/usr check "restores between MySQL and MariaDB" run_tests 'test(/^mysql::products::/)'
}

part_opensearch() {
    build_tests
    STRONGROOM_OPENSEARCH=$CACHE/opensearch-$NEWER_OPENSEARCH_VERSION check "tests on OpenSearch 3" run_tests 'test(::opensearch_)'
}

part_samba() {
    build_tests
    check "tests on Active Directory" run_tests "$SAMBA"
}

part_packages() {
    build_tests
    check_packages
}

part_ansible() {
    check_integration ansible
}

part_kubernetes() {
    check_integration kubernetes
}

part_image() {
    build_tests
    local version clients=() obstacle
    obstacle=$(obstacle_to apt)
    for version in $PG_DUMP_VERSIONS; do
        clients+=("$(postgresql_directory "$version")")
        [[ -x ${clients[-1]}/bin/pg_dump ]] || obstacle="PostgreSQL $version is not installed"
    done
    if [[ -n $obstacle ]]; then
        echo "build of the container image: $obstacle" >>"$STRONGROOM_NOT_RUN_FILE"
        return
    fi
    check "container image" as_root deploy/kubernetes/test-image.sh "${CARGO_TARGET_DIR:-target}/debug" "${clients[@]}"
}

part_fips() {
    finish_installing
    check "backup and restore with the FIPS module" scripts/fips.sh
}

part_airflow() {
    check_integration airflow
}

part_pipelines() {
    check_integration pipelines
}

part_applications() {
    build_tests
    local name
    for name in $APPLICATIONS; do
        if is_missing "tools for deploy/applications" || is_missing "requirements-$name.txt" || is_missing "$name-demo"; then
            echo "tests on the application $name: a prerequisite is missing" >>"$STRONGROOM_NOT_RUN_FILE"
        else
            STRONGROOM_PROGRAMS=${CARGO_TARGET_DIR:-target}/debug check "restores into $name" deploy/applications/test.sh "$name"
        fi
    done
}

part_fuzz() {
    finish_installing
    check "fuzzing" fuzz
}

# ---- the checks -------------------------------------------------------------------------------------------------------

# Runs one check to its end, whatever became of those before it.
check() {
    local name=$1 start=$SECONDS
    shift
    say "$name"
    if "$@"; then
        conclude_line "ok" "$name" $((SECONDS - start))
    else
        conclude_line "FAILED" "$name" $((SECONDS - start))
        failures=$((failures + 1))
    fi
}

lock_file() {
    cargo metadata --locked --format-version 1 >/dev/null || return 1
    # bindgen accepts two major versions of syn, but compiles only with that of prettyplease. Only the FIPS build uses it.
    [[ $(locked_syn bindgen) == "$(locked_syn prettyplease)" ]] && return
    echo "In Cargo.lock, bindgen must depend on the same version of syn as prettyplease." >&2
    return 1
}

locked_syn() {
    sed -n "/^name = \"$1\"/,/^\$/p" Cargo.lock | grep '^ "syn'
}

# Builds the tests and the programs once, and waits for what they need to run.
build_tests() {
    [[ "${summary[*]}" == *"building tests"* ]] || check "building tests" cargo test --workspace --locked --no-run
    finish_installing
}

# Runs the tests that match a filter, whether they belong to the gate or not.
run_tests() {
    cargo nextest run --workspace --locked --ignore-default-filter --filterset "$1"
}

# The same for the simulations, in a build in which they are optimised.
run_simulations() {
    cargo nextest run --workspace --locked --config .config/simulation.toml --test integration --ignore-default-filter \
        --filterset "package(strongroom-chaos-tests) & ($1)"
}

find_other_servers() {
    local version folder
    for version in $POSTGRESQL_VERSIONS; do
        folder=$(postgresql_directory "$version")
        if [[ -x $folder/bin/initdb ]]; then
            other_servers+="${other_servers:+:}$folder"
        else
            echo "tests on PostgreSQL $version: it is not installed" >>"$STRONGROOM_NOT_RUN_FILE"
        fi
    done
}

# Their own `pg_dump` has to be found for a server that is newer than the one that is installed.
test_other_servers() {
    PATH="$PATH:${other_servers//://bin:}/bin" STRONGROOM_PG_SERVERS=$other_servers \
        run_tests 'test(postgres) - test(/^continuous::/) | test(/^restore_outcomes::/) | test(a_released_room_restores)
            | package(strongroom-connectors) & kind(test) & test(/^partial::/)'
}

# The differential tests on all versions at once, the installed ones included.
test_upgrades() {
    local servers=$other_servers installed
    for installed in /usr/lib/postgresql/*; do
        [[ ! -x $installed/bin/initdb || :$servers: == *:$installed:* ]] || servers+=":$installed"
    done
    PATH="$PATH:${other_servers//://bin:}/bin" STRONGROOM_PG_SERVERS=$servers run_tests 'test(/^differential::/)'
}

# Takes the name of a directory in deploy/.
check_integration() {
    local name=$1 target
    local python=$CACHE/$name tools=$CACHE/$name-tools
    build_tests
    if is_missing "deploy/$name"; then
        echo "tests of deploy/$name: their tools are not installed" >>"$STRONGROOM_NOT_RUN_FILE"
        return
    fi
    target=$(realpath "${CARGO_TARGET_DIR:-target}")
    # The wrapper of Groovy needs CONDA_PREFIX.
    check "deploy/$name" env PATH="$python/bin:$tools/bin:$PATH" CONDA_PREFIX="$tools" STRONGROOM_PROGRAMS="$target/debug" "deploy/$name/test.sh"
}

# It packs the programs that the tests have built.
check_packages() {
    local hindrance=""
    has dpkg-deb || hindrance="this system is no Debian"
    ((EUID == 0)) || sudo -n true 2>/dev/null || hindrance="a clean Debian is made by root: sudo deploy/test.sh"
    if [[ -n $hindrance ]]; then
        echo "packages on a clean Debian: $hindrance" >>"$STRONGROOM_NOT_RUN_FILE"
        return
    fi
    check "packages on a clean Debian" deploy/test.sh
}

# What broke a decoder is repeated at the end.
fuzz() {
    scripts/fuzz.sh "${STRONGROOM_FUZZ_SECONDS:-10}" >"$scratch/fuzz"
    local status=$?
    cat "$scratch/fuzz"
    return "$status"
}

# The database is kept in a public repository, which not every machine reaches.
check_advisories() {
    local start=$SECONDS
    say "advisories"
    if timeout 120 cargo deny --locked fetch db; then
        check "advisories" cargo deny --locked check --hide-inclusion-graph advisories
        return
    fi
    conclude_line "NOT CHECKED" "advisories (database not reachable)" $((SECONDS - start))
    if [[ ${STRONGROOM_REQUIRE_ADVISORIES-} == 1 ]]; then
        failures=$((failures + 1))
    fi
}

conclude_line() {
    summary+=("$(printf '%-12s %-44s %4d s' "$1" "$2" "$3")")
}

conclude() {
    check "installation of prerequisites" test ! -e "$INSTALLATION_FAILED"
    printf '\n==== summary, after %d s\n' "$SECONDS"
    printf '%s\n' "${summary[@]}"
    if [[ -s $STRONGROOM_SWEEPS_FILE ]]; then
        printf '\nsweeps:\n'
        sort -u "$STRONGROOM_SWEEPS_FILE" | sed 's/^/  /'
    fi
    grep ' FAILED: ' "$scratch/fuzz" 2>/dev/null && echo
    if [[ -s $STRONGROOM_NOT_RUN_FILE ]]; then
        printf '\ntests that could not run:\n'
        sort -u "$STRONGROOM_NOT_RUN_FILE" | sed 's/^/  /'
    fi
    list_missing
    local part left=()
    for part in gate "${FULL_PARTS[@]}"; do
        is_chosen "$part" || left+=("$part")
    done
    ((${#left[@]} == 0)) || printf '\nnot part of this run: scripts/check.sh --full %s\n' "${left[*]}"
    if [[ "${summary[*]}" == *"NOT CHECKED"* ]]; then
        printf '\nadvisories: NOT CHECKED (database not reachable)\n'
    fi
    if ((failures)); then
        printf '\n%d of the checks above did not pass\n' "$failures"
        exit 1
    fi
}

# ---- helpers ----------------------------------------------------------------------------------------------------------

has() {
    command -v "$1" >/dev/null 2>&1
}

say() {
    printf '\n==== %s\n' "$*"
}

stop() {
    printf '%s\n' "$*" >&2
    exit 2
}

main "$@"
