#!/usr/bin/env bash
# Everything that has to hold before a change is handed in.
#
#   scripts/check.sh                  the gate: install what is missing, where that is allowed, then check
#   scripts/check.sh --full           the gate, then all of the parts below
#   scripts/check.sh --full PART...   these parts alone; `gate` can be named too
#   scripts/check.sh --full --again   also repeat the checks that have passed for this tree, which are otherwise skipped
#   scripts/check.sh --rotate=SECONDS as many shards of the part `slow` as fit, first those that passed longest ago
#   scripts/check.sh --no-install ... list everything that is missing instead of installing it
#
#   sweeps       every point of each fault sweep; the gate and `slow` try a fixed sample
#   kills        a hundred kills of members, depots and agents on separate hosts
#   mutants      the simulation must find every seeded defect
#   seeds        5,000 seeds of the regional simulation, and 300 of the others; the gate tries 10
#   unattended   years of stepped wall clock on real processes: absences, expiring certificates, damage, full volumes
#   walk         5,000 random steps of operators and mishaps on real three-host clusters; the gate takes a few
#   upgrade      three-site clusters of earlier releases, built from git, are upgraded one host at a time
#   docs         the documentation of the crates builds without a warning
#   slow         all other tests that are marked as slow
#   postgresql   the PostgreSQL tests on other server versions, and restores from each version into newer ones
#   mysql        the MySQL tests on MySQL 8.0, 8.4 and 9 and MariaDB 11.8, and restores between all of them
#   topology     switchovers, failovers and pauses on streaming replicas, Patroni, MySQL and MariaDB replicas, Galera and Group Replication
#   opensearch   the OpenSearch tests on OpenSearch 3; `slow` uses OpenSearch 2
#   samba        Active Directory, on a Samba domain controller; needs root
#   packages     install, upgrade and removal of the packages on a clean Debian
#   ansible      the Ansible collection, on a cluster of local directories
#   kubernetes   the Helm chart, on a kube-apiserver and as local processes
#   image        the final stage of the container image is built with buildah, and inspected; needs root
#   fips         a backup and a restore with a program that has the FIPS module
#   airflow      the Airflow provider and its example DAG
#   pipelines    the example pipelines for Jenkins and GitHub Actions
#   applications deletions and accidents in a running NetBox, Nautobot, Zabbix, CKAN, Marquez and Hive Metastore are repaired
#   fuzz         coverage-guided fuzzing of every decoder
#
# Nothing in the source tree is written; `just fix` does that. A prerequisite whose installation fails makes the run
# fail. One that this host can't install is listed at the end, with the way to get it and the tests that did not run.
# Database servers are the newest minor releases that the package sources offer; those of the host are not upgraded.
# Downloads and the record of passed checks are kept in ${XDG_CACHE_HOME:-~/.cache}/strongroom.
#
#   STRONGROOM_CORPORA                 folder of the public corpora; tests that need it say so if it is not there
#   STRONGROOM_EMULATORS               folder of the object stores and key providers for tests; below the user's caches unless given
#   STRONGROOM_FUZZ_SECONDS            how long each decoder is fuzzed, 10 unless given
#   PROPTEST_RNG_SEED                  seed of the property tests, 1 unless given
#   STRONGROOM_REQUIRE_ADVISORIES=1    fail, instead of saying so, when the advisory database can't be reached

set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
export LC_ALL=C

readonly FULL_PARTS=(sweeps kills mutants seeds unattended walk upgrade docs slow postgresql mysql topology opensearch samba packages ansible kubernetes image fips airflow pipelines applications fuzz)
readonly USAGE="usage: scripts/check.sh [--no-install] [--rotate=SECONDS | --full [--again] [PART...]], where PART is one of: gate ${FULL_PARTS[*]}"

# Filters of nextest for the parts that have a name of their own.
readonly KILLS='test(/^cluster::kills::/)'
readonly SIMULATIONS='package(strongroom-chaos-tests) & test(/^(simulation|reach)::/)'
readonly MUTANTS='test(/^mutants::/)'
readonly UNATTENDED='test(unattended)'
readonly SAMBA='test(/^api::ldap::active_directory::/)'
readonly UPGRADE='test(/^releases::rolling_upgrade::/)'
readonly TOPOLOGY='test(/^continuous::topology::slow::/) | test(a_synchronised_failover_slot)'

readonly SLOW="not (default() | $KILLS | $MUTANTS | $SIMULATIONS | $UNATTENDED | $UPGRADE | $SAMBA | $TOPOLOGY)"
readonly SLOW_SHARDS=16 SHARD_SECONDS_MIN=90
# The exit code of a check for which the rotation had no time.
readonly OUT_OF_TIME=75

# Steps that have found faults which no other test covers.
readonly GATE_WALK='take-images:1 backup:1 restart:1 put-back-agent:1 clone-agent:1 fail-over:1'
readonly SLOW_WALKS=(
    --replay 'take-images:1 months-pass:1 put-back-agent:1'
    --replay 'take-images:1 months-pass:1 put-back-agent:1 restart-journal:766'
    --replay 'take-images:1 months-pass:1 put-back-depot:21'
    --replay 'backup-set:1 recover-coordinator:1 backup-set:1'
    --replay 'move:1 backup-set:1 back-up-state:1 forbid-country:4 recover-coordinator:6'
    --replay 'take-images:1 backup:1 crash:21 put-back-depot:21 drain-depot:1 end-outage:1 backup:1 heal-all:1'
)

readonly UPGRADED_RELEASES=(6ac7e277 fd952a69)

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
resumes=no
rotation_seconds=""
other_servers=""
summary=()
failures=0
# Checks that passed without some of their tests, or that were cut short.
partial=0

# shellcheck source=scripts/ledger.sh
. scripts/ledger.sh
# shellcheck source=scripts/servers.sh
. scripts/servers.sh
# shellcheck source=scripts/prerequisites.sh
. scripts/prerequisites.sh

main() {
    parse_arguments "$@"
    identify_tree
    start_installing
    # What has passed depends on the servers, which the installation selects.
    [[ $resumes == no ]] || finish_installing
    local part
    for part in "${parts[@]}"; do
        run_part "$part"
    done
    conclude
}

run_part() {
    local start=$SECONDS shortfall=$((failures + partial)) not_run
    not_run=$(wc -l <"$STRONGROOM_NOT_RUN_FILE")
    "part_$1"
    if ((failures + partial == shortfall)) && ! lacks_tests_since "$not_run" && [[ -z $rotation_seconds ]]; then
        record ok $((SECONDS - start)) "part $1"
    else
        [[ -n $rotation_seconds ]] || record incomplete $((SECONDS - start)) "part $1"
    fi
}

parse_arguments() {
    local argument is_full=no repeats=no named=()
    for argument in "$@"; do
        case "$argument" in
            --help | -h) sed -n '2,/^$/s/^# \?//p' scripts/check.sh && exit 0 ;;
            --no-install) may_install=no ;;
            --full) is_full=yes ;;
            --again) repeats=yes ;;
            --rotate=*)
                rotation_seconds=${argument#*=} named=(slow)
                [[ $rotation_seconds =~ ^(0|[1-9][0-9]*)$ ]] || stop "--rotate takes a number of seconds. $USAGE"
                ;;
            *)
                [[ $is_full == yes && $(type -t "part_$argument") == function ]] || stop "Unexpected argument '$argument'. $USAGE"
                named+=("$argument")
                ;;
        esac
    done
    [[ $is_full == no || -z $rotation_seconds ]] || stop "--rotate and --full exclude each other. $USAGE"
    [[ $is_full == no || $repeats == yes ]] || resumes=yes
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
    check "Rust API of the releases" python3 -B -m scripts.rust_api check
    check "tests" cargo nextest run --workspace --locked
    check "logic of the walk" env PYTHONPATH=chaos-tests python3 -B -m unittest --quiet walk.test_logic
    check "short walks" walk debug --no-shrink --seeds 2 --steps 10 --replay "$GATE_WALK"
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
        run_simulations "$SIMULATIONS - test(/::regions::(slow_)?every_seed_/)"
    # Batches stay well within the timeout of one test, also on a busy machine.
    local first
    for ((first = 0; first < 5000; first += 250)); do
        STRONGROOM_SEEDS=$first..$((first + 250)) check "seeds from $first" run_simulations 'test(/::regions::(slow_)?every_seed_/)'
    done
}

part_unattended() {
    build_tests
    check "unattended operation" run_tests "$UNATTENDED"
}

part_walk() {
    finish_installing
    run_step "release build" cargo build --release --locked || return
    check "walks that found faults" walk release "${SLOW_WALKS[@]}"
    # Two batches let an interrupted run resume. Smaller ones would each meet too few pairs of steps.
    local seeds
    for seeds in 1-46 47-92; do
        check "long walks, seeds $seeds" walk release --seeds "$seeds" --steps 60 --jobs $(($(nproc) * 3))
    done
}

# Builds a release's program without its optimisation settings, which would take much longer.
build_release() {
    local program=$CACHE/release-$1/strongroom source=$scratch/$1
    [[ ! -x $program ]] || return 0
    mkdir -p "$source" && git archive "$1" | tar -x -C "$source" || return 1
    sed -i '/^\[profile\./,$d' "$source/Cargo.toml"
    (cd "$source" && STRONGROOM_BUILD_COMMIT=$1 CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
        cargo build --locked --package strongroom --target-dir ../releases) &&
        install -D "$scratch/releases/debug/strongroom" "$program"
}

test_upgrade() {
    local release
    for release in "${UPGRADED_RELEASES[@]}"; do
        build_release "$release" || return 1
    done
    STRONGROOM_RELEASES=$CACHE run_tests "$UPGRADE"
}

part_upgrade() {
    build_tests
    check "upgrades of running clusters" test_upgrade
}

part_docs() {
    finish_installing
    check "documentation" env RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked
}

# Defined as the remainder, so that every test belongs to the gate or to a part.
part_slow() {
    build_tests
    local shard
    for shard in $(slow_shards); do
        check "slow tests, shard $shard of $SLOW_SHARDS" run_slow_shard "$shard"
    done
}

# The shard that passed longest ago comes first. On a machine without a record, the order moves with each commit.
slow_shards() {
    local commits step shard passed
    commits=$(git rev-list --count HEAD 2>/dev/null) || commits=0
    for ((step = 0; step < SLOW_SHARDS; step++)); do
        shard=$(((commits + step) % SLOW_SHARDS + 1))
        passed=$(last_pass "slow tests, shard $shard of $SLOW_SHARDS")
        echo "${passed:-0} $step $shard"
    done | sort -n -k1,1 -k2,2 | sed 's/.* //'
}

# A shard that the end of the rotation cuts short counts only if one of its tests had failed by then.
run_slow_shard() {
    local command=(cargo nextest run --workspace --locked --ignore-default-filter --filterset "$SLOW" --partition "hash:$1/$SLOW_SHARDS")
    [[ -n $rotation_seconds ]] || { "${command[@]}"; return; }
    local left=$((rotation_seconds - SECONDS)) log=$scratch/shard status
    ((left >= SHARD_SECONDS_MIN)) || return "$OUT_OF_TIME"
    timeout --foreground --kill-after=30 $((left - 30)) "${command[@]}" --color never >"$log" 2>&1
    status=$?
    cat "$log"
    ((status == 124 || status == 137)) || return "$status"
    sed '/Cancelling due to signal/,$d' "$log" >"$log.before"
    ! grep -qE '^ *(FAIL|TIMEOUT|LEAK-FAIL|ABORT|SIG[A-Z]+)\b.*\[' "$log.before" || return 1
    return "$OUT_OF_TIME"
}

part_postgresql() {
    local -x NEXTEST_PROFILE=exhaustive
    build_tests
    find_other_servers
    [[ -n $other_servers ]] || return 0
    note_servers "$other_servers"
    local server directories names=""
    IFS=: read -ra directories <<<"$other_servers"
    for server in "${directories[@]}"; do
        names+=" $(program_version "$server/bin/postgres")"
        STRONGROOM_PG_BIN=$server/bin STRONGROOM_PG_SERVERS=$server check "tests on $(server_name "$server")" test_other_server
        STRONGROOM_PG_BIN=$server/bin STRONGROOM_PG_SERVERS=$server check "continuous protection on $(server_name "$server")" \
            run_tests "test(/^continuous::.*(postgres|every_reader_opens|the_slot_follows|a_dropped_table)/) - ($TOPOLOGY)"
    done
    check "restores into newer versions:$names" test_upgrades
}

part_mysql() {
    local -x NEXTEST_PROFILE=exhaustive
    build_tests
    local name names=() servers="" versions=""
    for name in $MYSQL_VERSIONS; do names+=("mysql-$name"); done
    for name in "${names[@]}" "mariadb-$NEWER_MARIADB_VERSION"; do
        if [[ -x $CACHE/$name/bin/mysqld || -x $CACHE/$name/sbin/mariadbd ]]; then
            servers+="${servers:+:}$CACHE/$name"
            name=$(server_name "$CACHE/$name") versions+=" ${name#* }"
            STRONGROOM_MYSQL_SERVERS=${servers##*:} check "tests on $name" \
                run_tests "test(mysql) - ($TOPOLOGY) | test(/^catalogs::/) | test(a_lost_segment_ends_the_journal_)"
        else
            echo "tests on $name: it is not installed" >>"$STRONGROOM_NOT_RUN_FILE"
        fi
    done
    [[ -n $servers ]] || return 0
    note_servers "$servers"
    STRONGROOM_MYSQL_SERVERS=$servers:${STRONGROOM_MYSQL_SERVERS:-/usr} check "restores between products:$versions" \
        run_tests 'test(/^mysql::products::/)'
}

# The tests print how long each event interrupted protection.
part_topology() {
    local -x NEXTEST_PROFILE=exhaustive NEXTEST_SUCCESS_OUTPUT=final
    build_tests
    local newest=${POSTGRESQL_VERSIONS##* } mysql=$CACHE/mysql-$TOPOLOGY_MYSQL_VERSION
    [[ ! -x $scratch/patroni/bin/patroni ]] || local -x STRONGROOM_PATRONI=$scratch/patroni
    check "topologies" run_tests "($TOPOLOGY) & test(::slow::) - test(group_replication)"
    newest=$(server_directory "postgresql-$newest")
    if [[ -x $newest/bin/initdb && -x $mysql/bin/mysqld ]]; then
        note_servers "$newest:$mysql"
        STRONGROOM_PG_BIN=$newest/bin STRONGROOM_PG_SERVERS=$newest STRONGROOM_MYSQL_SERVERS=$mysql \
            check "topologies on $(server_name "$newest") and $(server_name "$mysql")" run_tests "($TOPOLOGY) - test(patroni) - test(galera)"
    else
        echo "topologies on the newest PostgreSQL and on MySQL: they are not installed" >>"$STRONGROOM_NOT_RUN_FILE"
    fi
}

part_opensearch() {
    build_tests
    STRONGROOM_OPENSEARCH=$CACHE/opensearch-$NEWER_OPENSEARCH_VERSION check "tests on OpenSearch 3" run_tests 'test(/::(slow_)?opensearch_/)'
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
    for version in $POSTGRESQL_VERSIONS; do
        clients+=("$(server_directory "postgresql-$version")")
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
    local suite name
    for suite in $PYTHON_APPLICATIONS netbox_unprofiled netbox_migrations zabbix marquez; do
        name=${suite%%_*}
        if is_missing "tools for deploy/applications" || is_missing "$CACHE/$name" || is_missing "$name-demo"; then
            echo "tests on the application $suite: a prerequisite is missing" >>"$STRONGROOM_NOT_RUN_FILE"
        else
            STRONGROOM_PROGRAMS=${CARGO_TARGET_DIR:-target}/debug check "restores into $suite" deploy/applications/test.sh "$suite"
        fi
    done
}

part_fuzz() {
    finish_installing
    check "fuzzing" fuzz
}

# ---- the checks -------------------------------------------------------------------------------------------------------

# Runs one check to its end, whatever became of those before it, unless it has passed for this tree.
check() {
    local name=$1 start=$SECONDS not_run result=ok
    shift
    if [[ $resumes == yes ]] && has_passed_here "$name"; then
        conclude_line "ok earlier" "$name" 0
        return
    fi
    not_run=$(wc -l <"$STRONGROOM_NOT_RUN_FILE")
    run_step "$name" "$@" || result=failed
    if lacks_tests_since "$not_run"; then
        partial=$((partial + 1)) result=incomplete
    fi
    [[ ${summary[-1]} == "NO TIME"* ]] || record "$result" $((SECONDS - start)) "$name"
}

# The same for a step that is never skipped or recorded.
run_step() {
    local name=$1 start=$SECONDS
    shift
    say "$name"
    "$@"
    local status=$?
    if ((status == 0)); then
        conclude_line "ok" "$name" $((SECONDS - start))
    elif [[ -n $rotation_seconds ]] && ((status == OUT_OF_TIME)); then
        conclude_line "NO TIME" "$name" $((SECONDS - start))
    else
        conclude_line "FAILED" "$name" $((SECONDS - start))
        failures=$((failures + 1))
    fi
    return "$status"
}

# Whether a prerequisite is missing, and tests have been noted as not run since the list had so many lines.
lacks_tests_since() {
    [[ -s $MISSING_LIST ]] && (($(wc -l <"$STRONGROOM_NOT_RUN_FILE") > $1))
}

lock_file() {
    cargo metadata --locked --format-version 1 >/dev/null || return 1
    # bindgen accepts two major versions of syn, but compiles only with that of prettyplease. Only the FIPS build uses it.
    local prettyplease
    prettyplease=$(locked_dependency prettyplease bindgen)
    # shellcheck disable=SC2086 # a name, and a version if there are several
    [[ $(locked_dependency syn bindgen) == "$(locked_dependency syn $prettyplease)" ]] && return
    echo "In Cargo.lock, bindgen must depend on the same version of syn as prettyplease." >&2
    return 1
}

# locked_dependency DEPENDENCY PACKAGE [VERSION]
locked_dependency() {
    awk -v RS= -v start="name = \"$2\"\nversion = \"${3-}" 'index($0, start)' Cargo.lock | sed -n "s/^ \"\($1[ 0-9.]*\)\",/\1/p"
}

# Builds the tests and the programs once, and waits for what they need to run.
build_tests() {
    [[ "${summary[*]}" == *"building tests"* ]] || run_step "building tests" cargo test --workspace --locked --no-run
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

# Takes the profile of the program, and the options of the walk.
walk() {
    if ! unshare --map-root-user --net true 2>/dev/null; then
        echo "random walk: this host allows no user namespaces" >>"$STRONGROOM_NOT_RUN_FILE"
        return
    fi
    PYTHONPATH=chaos-tests python3 -B -m walk --program "${CARGO_TARGET_DIR:-target}/$1/strongroom" "${@:2}"
}

# Every supported major version but the gate's.
find_other_servers() {
    local version folder
    for version in $POSTGRESQL_VERSIONS; do
        folder=$(server_directory "postgresql-$version")
        if [[ ! -x $folder/bin/initdb ]]; then
            echo "tests on PostgreSQL $version: it is not installed" >>"$STRONGROOM_NOT_RUN_FILE"
        elif [[ $folder/bin != "${STRONGROOM_PG_BIN-}" ]]; then
            other_servers+="${other_servers:+:}$folder"
        fi
    done
}

test_other_server() {
    PATH="$PATH:$STRONGROOM_PG_BIN" \
        run_tests 'test(postgres) - test(/^(continuous|postgres::differential)::/) | test(a_released_room_restores)
            | test(/^(restore|query|partial::(side_effects|type_changes))::/) | test(/^(console|drills)::.*netbox/)
            | package(strongroom-connectors) & kind(test) & test(/^partial::/)'
}

# The differential tests on all versions at once, the gate's included. Each server's own `pg_dump` has to be found.
test_upgrades() {
    local servers=$other_servers${STRONGROOM_PG_BIN:+:${STRONGROOM_PG_BIN%/bin}}
    PATH="$PATH:${other_servers//://bin:}/bin" STRONGROOM_PG_SERVERS=$servers run_tests 'test(/^postgres::differential::/)'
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
        run_step "advisories" cargo deny --locked check --hide-inclusion-graph advisories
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
    run_step "installation of prerequisites" test ! -e "$INSTALLATION_FAILED"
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
    list_servers
    list_last_passes gate "${FULL_PARTS[@]}"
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
