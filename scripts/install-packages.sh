#!/usr/bin/env bash
# Installs Debian packages for the tests, as root: install-packages.sh PACKAGE...
#
# The tests start their own servers, so the system services that these packages bring are neither started nor enabled. A
# service that the host had before is left alone.

set -euo pipefail
export DEBIAN_FRONTEND=noninteractive PATH=$PATH:/usr/sbin:/sbin

readonly SERVICES=(mariadb pgbouncer postgresql prometheus slapd)
# Debian's packages ask this program before they start a service.
readonly POLICY=/usr/sbin/policy-rc.d

new_services=()
owns_policy=no

has_service() {
    [[ -e /etc/init.d/$1 || -e /lib/systemd/system/$1.service || -e /etc/systemd/system/$1.service ]]
}

clean_up() {
    local service
    [[ $owns_policy == no ]] || rm -f "$POLICY"
    for service in "${new_services[@]}"; do
        has_service "$service" || continue
        # The host's own policy may have allowed the start.
        [[ $owns_policy == yes ]] || invoke-rc.d --quiet "$service" stop || true
        if command -v systemctl >/dev/null; then
            systemctl --quiet disable "$service"
        elif [[ -e /etc/init.d/$service ]]; then
            update-rc.d "$service" disable
        fi
    done
}

for service in "${SERVICES[@]}"; do
    has_service "$service" || new_services+=("$service")
done
trap clean_up EXIT
if [[ ! -e $POLICY ]] && ((${#new_services[@]})); then
    owns_policy=yes
    cat >"$POLICY" <<END
#!/bin/sh
# Written by Strongroom's scripts/install-packages.sh, which removes it when it ends.
for service in ${new_services[*]}; do
    case " \$*" in *" \$service"*) exit 101 ;; esac
done
END
    chmod 755 "$POLICY"
fi
apt-get update -q || echo "apt-get update failed; using the existing package lists" >&2
apt-get install -q -y --no-install-recommends -o Acquire::Retries=3 "$@"
