#!/usr/bin/env bash
# Deletes objects through real applications on 127.0.0.1, restores them, and compares the result.
#
#   STRONGROOM_PROGRAMS=target/debug deploy/applications/test.sh netbox|ckan|hive [ARGUMENT...]
#
# `scripts/check.sh --full applications` installs the applications and runs this for each. The arguments go to unittest.
#
#   STRONGROOM_CORPORA        directory of the public corpora, for NetBox
#   STRONGROOM_TEST_PROFILE   a profile file to use instead of the built-in profile
#   STRONGROOM_TEST_KINDS     the kinds of NetBox object to try, such as dcim.cable,ipam.*; all unless given

set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/strongroom
application=${1:-}

fail() {
    echo "deploy/applications/test.sh: $1" >&2
    exit 2
}

[[ -f $here/requirements-$application.txt ]] || fail "name an application: netbox, ckan or hive"
[[ -x ${STRONGROOM_PROGRAMS:-}/strongroom ]] || fail "set STRONGROOM_PROGRAMS to the directory that contains strongroom"
[[ -x $cache/$application/bin/python ]] || fail "$application is not installed: run scripts/check.sh --full applications"

# The caller's settings must not direct the test at another server.
unset "${!PG@}" "${!NETBOX_@}" "${!CKAN_@}" "${!DJANGO_@}"
export no_proxy=127.0.0.1,localhost
export PATH=$cache/$application/bin:$PATH:$cache/applications-tools/bin
export PYTHONPATH=$here PYTHONPYCACHEPREFIX=$cache/$application/bytecode
export STRONGROOM_CORPORA=${STRONGROOM_CORPORA:-$here/../../../shared/corpora}

exec python -m unittest --verbose "test_$application" "${@:2}"
