#!/bin/sh
# Runs the host that prepare.sh has enrolled.
#
#   run.sh coordinator|depot|agent HEALTH_PORT

set -eu

role=$1
directory=/var/lib/strongroom/$role
# These are for an operator's commands. The host has its own identity.
unset STRONGROOM_CONFIG STRONGROOM_ENDPOINT STRONGROOM_IDENTITY
cli_settings=/tmp/strongroom-cli.toml
: >"$cli_settings"

# `image.tag` may name release 0.2.0, whose `up` has no --health and can't run this directory.
options=$(strongroom up --help)
case $options in
    *--health*)
        # Not in the pod's environment: given a room, the commands of 0.2.0 ignore STRONGROOM_ENDPOINT.
        printf 'room = "%s"\n' "$directory" >"$cli_settings"
        exec strongroom --room "$directory" up --health "0.0.0.0:$2"
        ;;
esac
echo "This image is older than the chart: it sends no notifications and runs no drills. Update image.tag." >&2
exec "strongroom-$role" run "$directory"
