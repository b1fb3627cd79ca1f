#!/usr/bin/env bash
# What an operator does with the packages, from the first installation to the purge. Runs within the Debian that
# deploy/test.sh made, where /strongroom/1 and /strongroom/2 hold two releases of the packages.

set -euo pipefail
export LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin

readonly DAEMONS=(strongroom-agent strongroom-coordinator strongroom-depot)
readonly PACKAGES=(strongroom "${DAEMONS[@]}")
# As systemd-analyze counts it: tenths.
readonly EXPOSURE_MAX=25
# How long anything is waited for, in seconds.
readonly PATIENCE=60

work=$(mktemp -d)
cd "$work"

main() {
    [[ -d /run/systemd/system ]] || pg_ctlcluster "$(ls /etc/postgresql)" main start
    list_files >before
    ! is_booted || ask_for_signs_of_life
    say "installing"
    dpkg --install /strongroom/1/*.deb
    check_installed
    run_the_demo
    work_with_the_command
    run_a_host
    found_a_group
    let_depot_and_agent_join
    back_up_by_the_agent
    rescue_from_the_depot
    ! is_booted || check_signs_of_life
    upgrade
    remove
    say "all of it worked"
}

# ---- the packages -----------------------------------------------------------------------------------------------------

check_installed() {
    say "nothing runs that nobody asked for, and the units hold"
    local unit
    for unit in "${PACKAGES[@]}"; do
        [[ $(stat -c %U:%a "/var/lib/$unit") == "$unit:700" ]] || fail "/var/lib/$unit is not its daemon's alone"
        ! pgrep -x "${unit:0:15}" || fail "$unit runs before it was enrolled"
        [[ ! -e /etc/systemd/system/multi-user.target.wants/$unit.service ]] || fail "$unit starts by itself"
        systemd-analyze security --offline=true --no-pager --threshold="$EXPOSURE_MAX" "$(unit_file "$unit")" | tail -n 1
    done
    systemd-analyze verify --man=no /usr/lib/systemd/system/strongroom*.service
    bash -n /usr/share/bash-completion/completions/strongroom
    for unit in strongroom.1 strongroom-backup.1 strongroom-agent.8 strongroom-depot-enrol.8; do
        zcat "/usr/share/man/man${unit##*.}/$unit.gz" | grep -q '^\.SH SYNOPSIS'
    done
}

upgrade() {
    say "upgrading"
    local before after unit
    before=$(pids)
    dpkg --install /strongroom/2/*.deb
    if is_booted; then
        after=$(pids)
        for unit in $before; do
            [[ " $after " != *" $unit "* ]] || fail "after the upgrade $unit is still the old program"
        done
    else
        restart_by_hand
    fi
    wait_for "a group that answers" strongroom coordinator members
    echo "UPDATE site SET name = 'Ulm' WHERE id = 2" | as postgres psql -q crm
    back_up crm 2
}

remove() {
    say "removing"
    is_booted || stop_by_hand
    dpkg --remove "${PACKAGES[@]}"
    ! pgrep strongroom- || fail "a daemon outlived its package"
    compgen -G "/var/lib/strongroom-depot/data/*/*/packs/*" >/dev/null || fail "packs went with the package"
    dpkg --purge "${PACKAGES[@]}" | tee purge
    grep -q "/var/lib/strongroom-depot stays, with all backups" purge || fail "nobody is told what stays"
    rm -r /var/lib/app /etc/systemd/system/strongroom-agent.service.d
    list_files >after
    # Users stay, as Debian wants it, and the lists of them have changed.
    diff before after | grep '^[<>]' | grep -Ev '^> (/var/lib/strongroom(-agent|-coordinator|-depot)?)$' >left || true
    [[ ! -s left ]] || fail "this is left, or gone: $(cat left)"
}

# All that is not the system's own bookkeeping, and not below the folders of state.
list_files() {
    find / -xdev \( -path /proc -o -path /sys -o -path /dev -o -path /run -o -path /tmp -o -path /strongroom \
        -o -path /var/log -o -path /var/cache -o -path /var/tmp -o -path /var/lib/dpkg -o -path /var/lib/systemd \
        -o -path /var/lib/postgresql -o -path '/var/lib/strongroom*/*' -o -path '/etc/*-' \) -prune -o -print | sort
}

# ---- the command by itself --------------------------------------------------------------------------------------------

run_the_demo() {
    say "the demo, as a user without a home directory or a checkout"
    local demo=(env --chdir=/ HOME=/nonexistent setpriv --reuid nobody --regid nogroup --clear-groups strongroom demo)
    "${demo[@]}" </dev/null
    say "the same on Debian's PostgreSQL"
    "${demo[@]}" --postgres </dev/null
}

work_with_the_command() {
    say "a room: backup, verification, restore"
    local room=(strongroom --room "$work/room")
    seq 1 5000 | sed 's/.*/INSERT INTO site VALUES (&, "site &");/' | {
        echo 'CREATE TABLE site (id INTEGER PRIMARY KEY, name TEXT); BEGIN;'
        cat
        echo 'COMMIT;'
    } | sqlite3 cmdb.db
    "${room[@]}" init </dev/null
    "${room[@]}" source add cmdb "sqlite:$work/cmdb.db"
    "${room[@]}" backup cmdb
    "${room[@]}" verify --read-data
    "${room[@]}" restore latest --to "sqlite:$work/restored.db"
    diff <(sqlite3 cmdb.db .dump) <(sqlite3 restored.db .dump)
}

run_a_host() {
    say "a room as a service"
    local host=(as strongroom env HOME=/var/lib/strongroom strongroom)
    "${host[@]}" init </dev/null
    "${host[@]}" source add licences file:/usr/share/common-licenses --rpo 4h
    begin strongroom
    wait_for "a scheduled backup" has_succeeded "${host[@]}"
    if is_booted; then systemctl disable --now strongroom; else kill "$!" && wait "$!"; fi
}

has_succeeded() {
    [[ $("$@" runs) == *"schedule  succeeded"* ]]
}

# ---- the daemons ------------------------------------------------------------------------------------------------------

found_a_group() {
    say "a coordinator"
    local state=/var/lib/strongroom-coordinator
    strongroom-coordinator init "$state" --name m1 --region here --jurisdiction DE --trust-domain test.example \
        --listen 127.0.0.1:7411 --health 127.0.0.1:7412 --operator ann
    mv "$state/operator" "$state/root" "$work"
    export STRONGROOM_ENDPOINT=127.0.0.1:7411 STRONGROOM_IDENTITY=$work/operator
    begin strongroom-coordinator
    wait_for "a group that answers" strongroom coordinator members
}

let_depot_and_agent_join() {
    say "a depot and an agent"
    local role
    cat >/etc/strongroom/depot.env <<'DEPOT'
STRONGROOM_NAME=vault
STRONGROOM_LISTEN=127.0.0.1:7500
STRONGROOM_CAPACITY=1000000000
STRONGROOM_ENDPOINT=127.0.0.1:7411
DEPOT
    cat >/etc/strongroom/agent.env <<'AGENT'
STRONGROOM_NAME=db
STRONGROOM_ENDPOINT=127.0.0.1:7411
AGENT
    for role in depot agent; do
        (umask 077 && strongroom agent token --for "$role" --region here --site here --quiet >"/etc/strongroom/$role.token")
        begin "strongroom-$role"
        [[ ! -e /etc/strongroom/$role.token ]] || fail "the token of the $role lies about"
    done
    strongroom agent ls
}

# PostgreSQL through its socket, as the agent's own user; and a SQLite file of somebody else, in use, through a drop-in.
back_up_by_the_agent() {
    say "sources of the agent"
    strongroom key create "$work/keys" --recovery DE
    as postgres createuser strongroom-agent
    as postgres psql -q -c 'GRANT pg_read_all_data TO "strongroom-agent"'
    as postgres createdb crm
    as postgres psql -q crm <<'SQL'
CREATE TABLE site (id integer PRIMARY KEY, name text);
INSERT INTO site SELECT id, 'site ' || id FROM generate_series(1, 5000) id;
SQL
    add_source crm 'postgres:///crm?host=/run/postgresql&user=strongroom-agent'
    back_up crm 1

    useradd --system --user-group app
    install -d -m 2770 -o app -g app /var/lib/app
    (umask 007 && as app sqlite3 /var/lib/app/app.db 'PRAGMA journal_mode = WAL' 'CREATE TABLE t (x)' 'INSERT INTO t VALUES (1)')
    chmod 660 /var/lib/app/app.db
    let_agent_read_files_of app /var/lib/app
    add_source app sqlite:/var/lib/app/app.db
    back_up app 1
    as app sqlite3 /var/lib/app/app.db 'INSERT INTO t VALUES (2)' || fail "the application is shut out of its database"
}

# Packs and a key are enough: what the services have brought there is whole.
rescue_from_the_depot() {
    say "a rescue out of the depot's folder"
    local depot rescued=0
    for depot in /var/lib/strongroom-depot/data/*/*; do
        strongroom rescue --depot "$depot" --key "$work/keys/DE.key" --ls --read-data | tee listed
        if grep -qw app listed; then
            strongroom rescue --depot "$depot" --key "$work/keys/DE.key" --to "sqlite:$work/rescued.db"
            diff <(sqlite3 /var/lib/app/app.db 'SELECT * FROM t WHERE x = 1') <(sqlite3 rescued.db 'SELECT * FROM t')
            rescued=1
        fi
    done
    ((rescued)) || fail "the depot does not have the source app"
}

# The drop-in of docs/operations/install.md.
let_agent_read_files_of() {
    local folder=/etc/systemd/system/strongroom-agent.service.d
    mkdir -p "$folder"
    printf '[Service]\nSupplementaryGroups=%s\nReadWritePaths=%s\n' "$1" "$2" >"$folder/$1.conf"
    if is_booted; then
        systemctl daemon-reload
        systemctl restart strongroom-agent
    else
        usermod --append --groups "$1" strongroom-agent
        restart_by_hand
    fi
}

add_source() {
    strongroom source add "$1" "$2" --agent /var/lib/strongroom-agent --keyring "$work/keys/domain.keyring"
}

# Asks for a run, and waits until so many snapshots of the source are protected.
back_up() {
    strongroom schedule run "$1"
    wait_for "protected snapshot $2 of $1" has_protected "$1" "$2"
}

has_protected() {
    [[ $(strongroom snapshots "$1" --json | grep -o '"protected": *true' | wc -l) -ge $2 ]]
}

# ---- the watchdog -----------------------------------------------------------------------------------------------------

# More of them than the units ask for, so that the test need not wait for a minute.
ask_for_signs_of_life() {
    local unit
    for unit in "${DAEMONS[@]}"; do
        mkdir -p "/run/systemd/system/$unit.service.d"
        printf '[Service]\nWatchdogSec=10\n' >"/run/systemd/system/$unit.service.d/watchdog.conf"
    done
}

# Systemd kills a daemon that gives none, and starts it anew.
check_signs_of_life() {
    say "signs of life"
    local unit
    for unit in "${DAEMONS[@]}"; do
        wait_for "another sign of life of $unit" has_other_sign "$unit" "$(property "$unit" WatchdogTimestampMonotonic)"
        [[ $(property "$unit" NRestarts) == 0 ]] || fail "$unit was started more than once"
    done
}

has_other_sign() {
    [[ $(property "$1" WatchdogTimestampMonotonic) != "$2" ]]
}

property() {
    systemctl show --property="$2" --value "$1"
}

# ---- starting and stopping, with systemd and without ------------------------------------------------------------------

is_booted() {
    [[ -d /run/systemd/system ]]
}

begin() {
    if is_booted; then
        systemctl enable --now "$1" || { journalctl --no-pager -n 50 && fail "$1 does not start"; }
        systemctl is-active "$1"
    else
        [[ ! -f $(unit_file "$1-enrol") || -e /var/lib/$1/config.toml ]] || run_once "$1-enrol"
        run_on "$1"
    fi
}

unit_file() {
    echo "/usr/lib/systemd/system/$1.service"
}

# What a unit says under a name; the first, if it says more.
said() {
    sed -n "s/^$2=//p" "$(unit_file "$1")" | head -n 1
}

# The command line of a unit, as its user and with no more rights than that.
by_hand() {
    local user
    user=$(said "$1" User)
    # Words of a command line are parted by spaces there, too.
    # shellcheck disable=SC2046
    exec setpriv --reuid "$user" --regid "$user" --init-groups --no-new-privs --bounding-set=-all --inh-caps=-all \
        $(said "$1" ExecStart | sed "s|\${CREDENTIALS_DIRECTORY}|$work/credentials|")
}

run_once() {
    local source
    source=$(said "$1" LoadCredential)
    chmod 711 "$work"
    install -D -m 400 -o "$(said "$1" User)" "${source#*:}" "$work/credentials/${source%%:*}"
    # shellcheck disable=SC1090
    (set -a && . "$(said "$1" EnvironmentFile)" && by_hand "$1")
    bash -c "$(said "$1" ExecStartPost | sed 's/^+//')"
}

run_on() {
    (by_hand "$1") >>"/var/log/$1.log" 2>&1 &
}

stop_by_hand() {
    pkill strongroom- || true
    wait
}

restart_by_hand() {
    local unit
    stop_by_hand
    for unit in "${DAEMONS[@]}"; do run_on "$unit"; done
}

pids() {
    pgrep strongroom- | tr '\n' ' '
}

# ---- helpers ----------------------------------------------------------------------------------------------------------

as() {
    local user=$1
    shift
    (cd / && setpriv --reuid "$user" --regid "$user" --init-groups "$@")
}

wait_for() {
    local what=$1 until=$((SECONDS + PATIENCE))
    shift
    until "$@" >"$work/seen" 2>&1; do
        if ((SECONDS > until)); then
            cat "$work/seen"
            if is_booted; then journalctl --no-pager -n 80 -u 'strongroom-*'; else tail -n 40 /var/log/strongroom-*.log; fi
            fail "there is not $what after $PATIENCE s"
        fi
        sleep 0.2
    done
}

say() {
    printf '\n---- %s\n' "$*"
}

fail() {
    printf 'FAILED: %s\n' "$*"
    exit 1
}

main "$@"
