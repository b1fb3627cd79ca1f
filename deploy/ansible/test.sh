#!/usr/bin/env bash
# Builds the collection, and runs its playbook and modules against a cluster of four directories on 127.0.0.1.
# Needs strip (binutils) and the tools of requirements.txt on PATH. Arguments are passed to pytest.
#
#   STRONGROOM_PROGRAMS=target/debug deploy/ansible/test.sh

set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
STRONGROOM_PROGRAMS=$(realpath "${STRONGROOM_PROGRAMS:?set it to the directory of the program strongroom}")
export STRONGROOM_PROGRAMS PYTHONDONTWRITEBYTECODE=1

for tool in "$STRONGROOM_PROGRAMS/strongroom" ansible-playbook ansible-lint supervisord pytest strip; do
    command -v "$tool" >/dev/null || {
        echo "$tool is missing. Build Strongroom, and put the tools of $here/requirements.txt on PATH." >&2
        exit 2
    }
done

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
pytest --exitfirst --verbose --durations=0 -p no:cacheprovider --basetemp "$scratch/t" "$here/tests" "$@"
