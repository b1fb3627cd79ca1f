#!/usr/bin/env bash
# Builds the Debian packages: strongroom, strongroom-agent, strongroom-depot and strongroom-coordinator.
#
#   deploy/packages/build.sh [--binaries DIR] [--output DIR] [--revision N] [--compression xz|none]
#
#   --binaries      a folder with the four programs; without it, they are built by `cargo build --release`
#   --output        where the packages go: target/packages unless given
#   --revision      the package's own number behind the version: 1 unless given
#   --compression   none makes large packages at once, for tests: xz unless given
#
# The same programs give the same packages, byte for byte: times are those of SOURCE_DATE_EPOCH, or of the last commit.
# DEBFULLNAME and DEBEMAIL name whoever answers for the packages.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export LC_ALL=C
umask 022

readonly SOURCES=$PWD/deploy
readonly PROGRAMS="strongroom strongroom-agent strongroom-depot strongroom-coordinator"

binaries=""
output=target/packages
revision=1
compression=xz

main() {
    while (($#)); do
        case "$1" in
            --binaries) binaries=${2:?} ;;
            --output) output=${2:?} ;;
            --revision) revision=${2:?} ;;
            --compression) compression=${2:?} ;;
            *) stop "usage: deploy/packages/build.sh [--binaries DIR] [--output DIR] [--revision N] [--compression xz|none]" ;;
        esac
        shift 2
    done
    local tool
    for tool in dpkg-deb dpkg-shlibdeps strip; do
        command -v "$tool" >/dev/null || stop "$tool is missing. Run: sudo apt-get install dpkg-dev binutils"
    done
    [[ -n $binaries ]] || build_programs
    for tool in $PROGRAMS; do
        [[ -x $binaries/$tool ]] || stop "$binaries/$tool is missing"
    done
    SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
    export SOURCE_DATE_EPOCH
    mkdir -p "$output"
    output=$(realpath "$output")
    binaries=$(realpath "$binaries")
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT

    version="$(upstream_version)-$revision"
    maintainer="${DEBFULLNAME:-Strongroom maintainers} <${DEBEMAIL:-packages@strongroom.example}>"
    mkdir "$scratch/manual"
    "$binaries/strongroom" manual "$scratch/manual"
    pack_command
    pack_daemon agent "its identity, and the keys of this host's sources"
    pack_daemon depot "all backups that it took in"
    pack_daemon coordinator "the group's state, its log and its keys"
}

# NUMBER+TIME.COMMIT, or NUMBER if the program does not know its commit. The commit's time orders the builds for apt.
upstream_version() {
    local described number commit time
    described=$("$binaries/strongroom" --version) || return
    number=$(cut -d' ' -f2 <<<"$described")
    if [[ $described =~ commit\ ([0-9a-f]+) ]]; then
        commit=${BASH_REMATCH[1]}
        time=$(git log -1 --format=%ct "$commit" -- 2>/dev/null) || time=$SOURCE_DATE_EPOCH
        number+="+$(date -u -d "@$time" +%Y%m%d%H%M%S).$commit"
    fi
    echo "$number"
}

build_programs() {
    cargo build --release --locked --bins -p strongroom -p strongroom-agent -p strongroom-depot -p strongroom-coordinator
    binaries=${CARGO_TARGET_DIR:-target}/release
}

pack_command() {
    local root="$scratch/strongroom" shell script
    lay_out strongroom 1
    # The daemons' verbs of the command have pages of their own, in another section than the daemons.
    for shell in bash:bash-completion/completions/strongroom zsh:zsh/vendor-completions/_strongroom \
        fish:fish/vendor_completions.d/strongroom.fish; do
        mkdir -p "$(dirname "$root/usr/share/${shell#*:}")"
        "$binaries/strongroom" completion "${shell%%:*}" >"$root/usr/share/${shell#*:}"
    done
    install -D -m 644 -t "$root/usr/lib/systemd/system" "$SOURCES/systemd/strongroom.service"
    for script in "$SOURCES"/hooks/*; do
        [[ -f $script ]] || continue
        install -D -m 644 -t "$root/usr/share/strongroom/hooks" "$script"
        [[ ! -x $script ]] || chmod 755 "$root/usr/share/strongroom/hooks/${script##*/}"
    done
    mkdir -p "$root/usr/lib/sysusers.d"
    echo 'u strongroom - "Strongroom" /var/lib/strongroom' >"$root/usr/lib/sysusers.d/strongroom.conf"
    for script in postinst prerm postrm; do
        sed -e "s/strongroom-@ROLE@/strongroom/g" -e "s/@ROLE@/host/g" -e "s/@STATE@/its backups and keys/g" \
            "$SOURCES/packages/daemon/$script" >"$root/DEBIAN/$script"
        chmod 755 "$root/DEBIAN/$script"
    done
    finish strongroom "$SOURCES/packages/strongroom/control" "systemd | systemd-standalone-sysusers | systemd-sysusers"
}

# One of the daemons, and what its folder of state holds, for whoever removes it.
pack_daemon() {
    local role=$1 holds=$2
    local name="strongroom-$role" root="$scratch/strongroom-$role" script
    lay_out "$name" 8
    install -D -m 644 -t "$root/usr/lib/systemd/system" "$SOURCES/systemd/$name"*.service
    mkdir -p "$root/usr/lib/sysusers.d"
    printf 'u %s - "Strongroom %s" /var/lib/%s\n' "$name" "$role" "$name" >"$root/usr/lib/sysusers.d/$name.conf"
    if [[ -f $SOURCES/packages/$role/$role.env ]]; then
        install -D -m 644 -t "$root/etc/strongroom" "$SOURCES/packages/$role/$role.env"
        echo "/etc/strongroom/$role.env" >"$root/DEBIAN/conffiles"
    fi
    for script in postinst prerm postrm; do
        sed -e "s/@ROLE@/$role/g" -e "s/@STATE@/$holds/g" "$SOURCES/packages/daemon/$script" >"$root/DEBIAN/$script"
        chmod 755 "$root/DEBIAN/$script"
    done
    finish "$name" "$SOURCES/packages/$role/control" "systemd | systemd-standalone-sysusers | systemd-sysusers"
}

# Program, manual and what Debian wants to know of every package.
lay_out() {
    local name=$1 section=$2
    local root="$scratch/$name" doc="$scratch/$name/usr/share/doc/$name" page
    install -D -m 755 -t "$root/usr/bin" "$binaries/$name"
    strip --remove-section=.comment --remove-section=.note "$root/usr/bin/$name"
    mkdir -p "$root/DEBIAN" "$root/usr/share/man/man$section" "$doc"
    for page in "$scratch/manual/$name"[.-]*"$section"; do
        gzip -9n <"$page" >"$root/usr/share/man/man$section/${page##*/}.gz"
    done
    install -m 644 "$SOURCES/packages/copyright" "$doc/copyright"
    gzip -9n <CHANGELOG.md >"$doc/changelog.gz"
    gzip -9n >"$doc/changelog.Debian.gz" <<CHANGES
strongroom ($version) unstable; urgency=medium

  * What changed stands in changelog.gz.

 -- $maintainer  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
CHANGES
}

# Writes the control file, and packs.
finish() {
    local name=$1 facts=$2 needs=$3
    local root="$scratch/$name" libraries
    libraries=$(libraries_of "$root/usr/bin/$name")
    {
        echo "Package: $name"
        echo "Source: strongroom"
        echo "Version: $version"
        echo "Architecture: $(dpkg --print-architecture)"
        echo "Maintainer: $maintainer"
        echo "Priority: optional"
        echo "Installed-Size: $(du -sk --apparent-size --exclude=DEBIAN "$root" | cut -f1)"
        # TLS to databases and object stores needs the roots, and schedules need the time zones.
        echo "Depends: $libraries, ca-certificates, tzdata${needs:+, $needs}"
        cat "$facts"
    } >"$root/DEBIAN/control"
    (cd "$root" && find . -type f ! -path './DEBIAN/*' -printf '%P\0' | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    dpkg-deb --root-owner-group -Z"$compression" --build "$root" "$output" >/dev/null
    echo "$output/${name}_${version}_$(dpkg --print-architecture).deb"
}

# The packages that a program's libraries come from, as Debian's own tool finds them. It wants to stand in a source.
libraries_of() {
    mkdir -p "$scratch/source/debian"
    printf 'Source: strongroom\n\nPackage: strongroom\nArchitecture: any\n' >"$scratch/source/debian/control"
    # Debian's libraries come first: a compiler from another source has a libgcc that belongs to no package.
    local system
    system=/usr/lib/$(dpkg-architecture --query DEB_HOST_MULTIARCH)
    (cd "$scratch/source" && dpkg-shlibdeps -l"$system" -O "$1") | sed 's/^shlibs:Depends=//'
}

stop() {
    printf '%s\n' "$*" >&2
    exit 2
}

main "$@"
