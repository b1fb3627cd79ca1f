#!/usr/bin/env bash
# Unpacks the MariaDB of a Debian release into a directory that STRONGROOM_MYSQL_SERVERS can name.
# usage: scripts/install-mariadb.sh RELEASE DIRECTORY
#
# Its programs need that release's C library, so wrappers start them with that release's dynamic loader.
set -euo pipefail

readonly release=$1 directory=$2
readonly usr=$directory/debian/usr

rm -rf "${directory:?}/debian"
mkdir -p "$directory"/{bin,sbin}
mmdebstrap --quiet --mode=chrootless --variant=extract --aptopt='Acquire::Languages "none"' \
    --include=mariadb-server-core,mariadb-client "$release" "$directory/debian" http://deb.debian.org/debian
ln -sfn "$usr/share" "$directory/share"
ln -sfn "$usr/lib" "$directory/lib"
loader=$(compgen -G "$usr/lib/*/ld-linux*.so.*")

# wrap PROGRAM COMMAND
wrap() {
    printf '#!/usr/bin/env bash\nexec %s\n' "$2" >"$directory/$1"
    chmod +x "$directory/$1"
}

wrap bin/mariadb-install-db "$(printf '%q "$@" --force --basedir=%q' "$usr/bin/mariadb-install-db" "$directory")"
# The server comes last, because it marks a complete installation.
for program in bin/{mariadb,mariadb-dump,my_print_defaults} sbin/mariadbd; do
    wrap "$program" "$(printf '%q --library-path %q %q "$@"' "$loader" "${loader%/*}" "$usr/$program")"
done
