# Selects and installs the newest minor release of each database server that the checks use. scripts/check.sh sources
# this file. The host's own servers are never upgraded: a newer package is unpacked into the run's scratch directory.
# shellcheck shell=bash disable=SC2154,SC2034 # scripts/check.sh sets scratch and may_install, and reads the versions

# The supported major versions. The gate uses the one that the host has installed.
readonly POSTGRESQL_VERSIONS="13 14 15 16 17 18"
# From conda-forge.
readonly MYSQL_VERSIONS="8.0 8.4 9"
readonly TOPOLOGY_MYSQL_VERSION=8.4
# The MariaDB of a newer Debian release.
readonly NEWER_MARIADB_VERSION=11.8 NEWER_MARIADB_RELEASE=trixie

# A link to each selected installation. They are files, because the installation runs in a background process.
readonly SERVERS=$scratch/servers

# ---- what the package sources offer -----------------------------------------------------------------------------------

# Updates apt's package lists, once.
refresh_package_lists() {
    [[ ! -e $scratch/lists-are-current && $may_install == yes && -z $(obstacle_to apt) ]] || return 0
    : >"$scratch/lists-are-current"
    as_root apt-get update -q >/dev/null || echo "apt-get update failed, so a newer server may have been missed"
}

# The upstream version of a package in apt's lists, if they have it.
apt_version() {
    ! has apt-cache || apt-cache policy "$1" 2>/dev/null | sed -nE 's/^ *Candidate: ([0-9]+:)?([0-9.]+).*/\2/p'
}

# The newest version of PACKAGE=SERIES on conda-forge, if it has one.
conda_version() {
    ! has micromamba || timeout 300 micromamba search --override-channels --channel conda-forge --json "$1" 2>/dev/null |
        sed -nE 's/^ *"version": "([0-9.]+)".*/\1/p' | sort -V | sed -n '$p'
}

# The version of an installed server program, if it exists.
program_version() {
    [[ ! -x $1 ]] || "$1" --version | sed -nE 's/.*(\(PostgreSQL\)| Ver) ([0-9.]+).*/\2/p'
}

# Whether the first version exists, and is newer than the second.
is_newer() {
    [[ -n $1 && $1 != "$2" && $(printf '%s\n' "$1" "$2" | sort -V | sed -n '$p') == "$1" ]]
}

# ---- installation -----------------------------------------------------------------------------------------------------

# select_server NAME DIRECTORY
select_server() {
    mkdir -p "$SERVERS" && ln -sfn "$2" "$SERVERS/$1"
}

# The major version of the host's newest PostgreSQL.
host_postgresql() {
    compgen -G '/usr/lib/postgresql/*/bin/initdb' | sed -E 's|/usr/lib/postgresql/([0-9]+).*|\1|' | sort -n | sed -n '$p'
}

# Selects the newest minor release of a major version, from the host, apt or conda-forge.
require_postgresql() {
    local major=$1 installed packaged forged directory=$scratch/postgresql-$1
    [[ ! -e $SERVERS/postgresql-$major ]] || return 0
    refresh_package_lists
    installed=$(program_version "/usr/lib/postgresql/$major/bin/postgres")
    packaged=$(apt_version "postgresql-$major")
    forged=$(conda_version "postgresql=$major")
    [[ -z $installed ]] || select_server "postgresql-$major" "/usr/lib/postgresql/$major"
    # An unpacked package uses the libraries that the installed one has brought.
    if [[ -n $installed ]] && is_newer "$packaged" "$installed" && ! is_newer "$forged" "$packaged"; then
        provide optional "PostgreSQL $packaged" "archive:postgresql-$major" "upgrade the package postgresql-$major" \
            unpack_packages "$directory" "postgresql-$major" "postgresql-client-$major"
        directory+=/usr/lib/postgresql/$major
    elif [[ -z $installed ]] || is_newer "$forged" "$installed"; then
        provide optional "PostgreSQL ${forged:-$major}" micromamba \
            "install postgresql-$major from PostgreSQL's apt repository, or let this script use micromamba" \
            install_conda_packages "$directory" "postgresql=${forged:-$major}"
    fi
    [[ ! -x $directory/bin/initdb ]] || select_server "postgresql-$major" "$directory"
}

# Selects the newest minor release of the host's MariaDB.
require_mariadb() {
    local installed packaged directory=$scratch/mariadb
    installed=$(program_version /usr/sbin/mariadbd)
    [[ -n $installed ]] || return 0
    select_server mariadb /usr
    packaged=$(apt_version mariadb-server-core)
    is_newer "$packaged" "$installed" || return 0
    provide optional "MariaDB $packaged" archive:mariadb-server-core "upgrade the package mariadb-server" unpack_mariadb "$directory"
    [[ ! -x $directory/sbin/mariadbd ]] || select_server mariadb "$directory"
}

unpack_mariadb() {
    unpack_packages "$1/debian" mariadb-{server,client}{,-core} && scripts/install-mariadb.sh --unpacked "$1"
}

# The servers of every part. A variable that names other servers is respected.
require_current_servers() {
    local major
    # Root's tests run servers as another user, who has to reach them.
    chmod 711 "$scratch"
    refresh_package_lists
    major=$(host_postgresql)
    [[ -z $major || -n ${STRONGROOM_PG_BIN-}${STRONGROOM_PG_SERVERS-} ]] || require_postgresql "$major"
    [[ -n ${STRONGROOM_MYSQL_SERVERS-} ]] || require_mariadb
}

require_mysql() {
    local version
    version=$(conda_version "mysql-server=$1")
    require_conda_packages "MySQL ${version:-$1}" "$CACHE/mysql-$1" mysql-{server,client}="${version:-$1}"
}

require_other_mysql_servers() {
    local series directory=$CACHE/mariadb-$NEWER_MARIADB_VERSION
    for series in $MYSQL_VERSIONS; do require_mysql "$series"; done
    # The archive of another release is not in apt's lists, so a copy that is a day old is fetched again.
    local install=(scripts/install-mariadb.sh "$NEWER_MARIADB_RELEASE" "$directory")
    [[ -x $directory/sbin/mariadbd && -n $(find "$directory/sbin/mariadbd" -mtime -1) ]] ||
        provide optional "MariaDB $NEWER_MARIADB_VERSION" mmdebstrap "${install[*]}" "${install[@]}"
}

# ---- use --------------------------------------------------------------------------------------------------------------

# The directory of a selected server, or a path that does not exist.
server_directory() {
    readlink "$SERVERS/$1" 2>/dev/null || echo "$SERVERS/$1"
}

# The product and version in a directory, such as "PostgreSQL 15.20".
server_name() {
    if [[ -x $1/bin/postgres ]]; then
        echo "PostgreSQL $(program_version "$1/bin/postgres")"
    elif [[ -x $1/sbin/mariadbd ]]; then
        echo "MariaDB $(program_version "$1/sbin/mariadbd")"
    else
        echo "MySQL $(program_version "$1/bin/mysqld")"
    fi
}

# Adds the servers in directories, which are separated by colons, to the summary.
note_servers() {
    local directory directories
    IFS=: read -ra directories <<<"$1"
    for directory in "${directories[@]}"; do
        server_name "$directory" >>"$scratch/servers-used"
    done
}

# Makes the tests, and the program's own sandboxes and dumps, use the selected servers.
use_current_servers() {
    local directory
    directory=$(server_directory "postgresql-$(host_postgresql)")
    [[ ! -d $directory ]] || export STRONGROOM_PG_BIN=${STRONGROOM_PG_BIN:-$directory/bin}
    directory=$(server_directory mariadb)
    if [[ -d $directory ]]; then
        export STRONGROOM_MYSQL_SERVERS=$directory
        [[ $directory == /usr ]] || PATH=$directory/bin:$directory/sbin:$PATH
    fi
    directory=$CACHE/mysql-$TOPOLOGY_MYSQL_VERSION
    [[ ! -x $directory/bin/mysqld ]] || export STRONGROOM_MYSQL_SANDBOX=${STRONGROOM_MYSQL_SANDBOX:-$directory}
    note_servers "${STRONGROOM_PG_SERVERS:-${STRONGROOM_PG_BIN:+$STRONGROOM_PG_BIN/..}}"
    note_servers "${STRONGROOM_MYSQL_SERVERS-}"
}

list_servers() {
    [[ -s $scratch/servers-used ]] || return 0
    printf '\ndatabase servers:\n'
    sort -uV "$scratch/servers-used" | sed 's/^/  /'
}
