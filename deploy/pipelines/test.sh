#!/usr/bin/env bash
# Validates the example pipelines, and runs their shell steps against a cluster on 127.0.0.1.
# Needs actionlint, shellcheck, groovy, jq and the tools of requirements.txt on PATH. Arguments are passed to pytest.
#
#   STRONGROOM_PROGRAMS=target/debug deploy/pipelines/test.sh

set -euo pipefail
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
STRONGROOM_PROGRAMS=$(realpath "${STRONGROOM_PROGRAMS:?set it to the directory of the program strongroom}")
export STRONGROOM_PROGRAMS PYTHONDONTWRITEBYTECODE=1

for tool in "$STRONGROOM_PROGRAMS/strongroom" actionlint shellcheck groovy jq pytest; do
    command -v "$tool" >/dev/null || {
        echo "$tool is missing. The first lines of $here/test.sh list what the test needs." >&2
        exit 2
    }
done

actionlint -config-file "$here/tests/actionlint.yml" "$here"/github/*.yml

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
pytest --verbose -p no:cacheprovider --basetemp "$scratch/t" "$here/tests" "$@"
