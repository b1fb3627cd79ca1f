#!/usr/bin/env bash
# Deletes objects through real applications on 127.0.0.1, restores them, and compares the result.
#
#   STRONGROOM_PROGRAMS=target/debug deploy/applications/test.sh SUITE [ARGUMENT...]
#
# The suites are netbox, netbox_unprofiled, netbox_migrations, ckan, hive, nautobot, zabbix and marquez.
# `scripts/check.sh --full applications` installs the applications and runs this for each. The arguments go to unittest.
#
#   STRONGROOM_CORPORA        directory of the public corpora, for NetBox
#   STRONGROOM_TEST_PROFILE   a profile file to use instead of the built-in profile, for netbox, ckan and hive
#   STRONGROOM_TEST_KINDS     the kinds of object that netbox tries, such as dcim.cable,ipam.*; all unless given
#   STRONGROOM_TEST_TRIALS    the same for the trials of the other four suites, such as host,accident.*

set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/strongroom
suite=${1:-}
application=${suite%%_*}

fail() {
    echo "deploy/applications/test.sh: $1" >&2
    exit 2
}

[[ -f $here/test_$suite.py ]] || fail "name a suite: netbox, netbox_unprofiled, netbox_migrations, ckan, hive, nautobot, zabbix or marquez"
[[ -x ${STRONGROOM_PROGRAMS:-}/strongroom ]] || fail "set STRONGROOM_PROGRAMS to the directory that contains strongroom"
[[ -d $cache/$application ]] || fail "$application is not installed: run scripts/check.sh --full applications"

# The caller's settings must not direct the test at another server.
unset "${!PG@}" "${!NETBOX_@}" "${!NAUTOBOT_@}" "${!MARQUEZ_@}" "${!CKAN_@}" "${!DJANGO_@}"
export no_proxy=127.0.0.1,localhost
export PATH=$cache/$application/bin:$PATH:$cache/applications-tools/bin
export PYTHONPATH=$here PYTHONPYCACHEPREFIX=$cache/$application/bytecode
export STRONGROOM_CORPORA=${STRONGROOM_CORPORA:-$here/../../../shared/corpora}

python=$cache/$application/bin/python
[[ -f $here/requirements-$application.txt ]] || python=$cache/applications-tools/bin/python
exec "$python" -m unittest --verbose "test_$suite" "${@:2}"
