#!/bin/sh
# Prepares a pod's volume: enrols the host at its first start, and writes its settings at every start.
#
#   prepare.sh coordinator|depot|agent|console [COMMAND...]
#
# COMMAND runs afterwards. The pod's environment supplies NAME, the host's name in the cluster, and the other variables.

set -eu
umask 077
# As process 1, a shell ignores the signals that it does not trap.
trap 'exit 143' TERM

role=$1
shift
directory=/var/lib/strongroom/$role
token=/etc/strongroom/tokens/$NAME
chart=/etc/strongroom/chart

wait_for_token() {
    [ -s "$token" ] || echo "$NAME is not enrolled and waits for a token. Create one with deploy/kubernetes/enrol.sh." >&2
    until [ -s "$token" ]; do sleep 1; done
}

is_enrolled() {
    [ -f "$directory/config.toml" ] && [ -f "$directory/identity.pem" ]
}

# Replaces config.toml with standard input and the chart's settings for this host.
write_settings() {
    cat - "$chart/settings.toml" >"$directory/config.toml.new"
    sync "$directory/config.toml.new"
    mv "$directory/config.toml.new" "$directory/config.toml"
}

# An empty volume alone never creates a cluster: a member that lost its volume would start a second one.
prepare_coordinator() {
    [ ! -f "$directory/config.toml" ] || return 0
    wait_for_token
    # `join` resumes only with the same token, and `init` never does, so each token has its own staging directory.
    staging=$directory.$(sha256sum <"$token" | cut -c 1-16)
    set -- "$staging" --name "$NAME" --listen 0.0.0.0:7411 --advertise "$ADDRESS" --health 0.0.0.0:7412
    if grep -qx bootstrap "$token"; then
        rm -rf "$staging"
        strongroom-coordinator init "$@" --trust-domain "$TRUST_DOMAIN" \
            --site "$SITE" --region "$REGION" --jurisdiction "$JURISDICTION" >/dev/null
        echo "Created the cluster. Move $directory/root/root-key.pem offline." >&2
    elif [ ! -f "$staging/config.toml" ]; then
        strongroom-coordinator join "$@" --endpoint "$ENDPOINT" --token-file "$token"
    fi
    mv -T "$staging" "$directory"
    sync /var/lib/strongroom
    rm -rf "$directory".*
}

prepare_depot() {
    if ! is_enrolled; then
        wait_for_token
        strongroom-depot enrol "$directory" --name "$NAME" --listen 0.0.0.0:7500 --advertise "$ADDRESS" \
            --capacity "$CAPACITY" --endpoint "$ENDPOINT" --token-file "$token"
    fi
    printf 'name = "%s"\nadvertise = "%s"\n' "$NAME" "$ADDRESS" | write_settings
}

prepare_agent() {
    if ! is_enrolled; then
        wait_for_token
        strongroom-agent enrol "$directory" --name "$NAME" --endpoint "$ENDPOINT" --token-file "$token"
    fi
    printf 'name = "%s"\n' "$NAME" | write_settings
    if [ -s "$chart/strongroom.toml" ]; then
        strongroom apply "$chart/strongroom.toml" --agent "$directory"
    fi
}

prepare_console() {
    [ ! -f "$directory/identity.pem" ] || return 0
    wait_for_token
    strongroom operator enrol "$directory" --endpoint "$ENDPOINT" --token-file "$token"
}

case $role in
    coordinator) prepare_coordinator ;;
    depot) prepare_depot ;;
    agent) prepare_agent ;;
    console) prepare_console ;;
    *) echo "unknown role: $role" >&2 && exit 2 ;;
esac
exec "$@"
