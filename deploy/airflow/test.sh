#!/usr/bin/env bash
# Installs the Airflow provider with pip, and tests it under Airflow against a room and a cluster on loopback.
#
#   STRONGROOM_PROGRAMS=DIR deploy/airflow/test.sh [TEST...]
#
# DIR contains the `strongroom` program. A virtual environment with requirements.txt must be first on PATH.

set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

fail() {
    echo "deploy/airflow/test.sh: $1" >&2
    exit 1
}

[[ -x ${STRONGROOM_PROGRAMS:-}/strongroom ]] || fail "set STRONGROOM_PROGRAMS to the directory that contains strongroom"
command -v airflow >/dev/null || fail "airflow is not on PATH: install $here/requirements.txt in a virtual environment"
PATH=$(cd "$STRONGROOM_PROGRAMS" && pwd):$PATH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# The caller's settings must not direct the test at another installation or at a telemetry collector.
unset "${!AIRFLOW@}" "${!STRONGROOM_@}" "${!OTEL_@}"
export HOME=$work TMPDIR=$work XDG_CONFIG_HOME=$work/config XDG_DATA_HOME=$work/data
export PYTHONPATH=$work/packages PYTHONDONTWRITEBYTECODE=1
export AIRFLOW_HOME=$work/airflow AIRFLOW__CORE__LOAD_EXAMPLES=False
export AIRFLOW__METRICS__OTEL_ON=False AIRFLOW__METRICS__STATSD_ON=False AIRFLOW__TRACES__OTEL_ON=False

mkdir -p source "$AIRFLOW_HOME/dags"
cp -R "$here/pyproject.toml" "$here/strongroom_provider" source
python3 -m pip install --quiet --disable-pip-version-check --root-user-action ignore \
    --no-index --no-build-isolation --no-deps --target packages ./source
cp "$here"/example_dags/*.py "$here"/tests/dags/*.py "$AIRFLOW_HOME/dags"
airflow db migrate >migrate.log 2>&1 || fail "airflow db migrate failed: $(cat migrate.log)"

python3 "$here/tests/test_provider.py" --verbose "$@"
