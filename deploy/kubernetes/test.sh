#!/usr/bin/env bash
# Tests the Helm chart and the examples of docs/integrations/kubernetes.md on a real kube-apiserver.
#
#   STRONGROOM_PROGRAMS=DIR deploy/kubernetes/test.sh
#
# The test has its own network, mount and process namespaces: it reaches no other host, and leaves no process behind.

set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
STRONGROOM_PROGRAMS=$(realpath "${STRONGROOM_PROGRAMS:?set it to the directory of the four programs}")
export STRONGROOM_PROGRAMS PATH=$PATH:/usr/sbin:/sbin

for tool in etcd kube-apiserver kube-controller-manager kubectl helm bwrap ip unshare openssl psql python3; do
    command -v "$tool" >/dev/null || { echo "$tool is not on PATH" >&2 && exit 1; }
done

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
unshare --map-root-user --net --mount --pid --fork --kill-child --mount-proc \
    python3 -B "$here/tests/test_chart.py" "$scratch"
