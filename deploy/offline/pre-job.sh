#!/usr/bin/env bash
# Fills DIR/collect with a verified bundle, for a backup product to collect.
#
#   pre-job.sh DIR full|incremental [ARGUMENT...]
#
# The arguments are those of `strongroom bundle create`. An incremental bundle builds on the last one that post-job.sh
# has confirmed; without one it is full. STRONGROOM names the program, if it is not on PATH.

set -euo pipefail

if (($# < 2)) || [[ $2 != full && $2 != incremental ]]; then
    echo "usage: pre-job.sh DIR full|incremental [ARGUMENT...]" >&2
    exit 2
fi
directory=$1 kind=$2 strongroom=${STRONGROOM:-strongroom}
shift 2

mkdir -p -- "$directory"/{collect,base,staging}
exec 9>"$directory/lock"
flock --nonblock 9 || {
    echo "another job script is using $directory; run this one when it has ended" >&2
    exit 11
}

# What a failed job has left was never confirmed, so no later bundle depends on it.
rm -f -- "$directory"/{collect,staging}/*.srvol "$directory"/staging/.*.srvol.tmp

shopt -s nullglob
confirmed=("$directory"/base/*.srvol)
base=()
if [[ $kind == incremental ]] && ((${#confirmed[@]})); then
    base=(--base "$directory/base")
fi
"$strongroom" bundle create --output "$directory/staging" "${base[@]}" "$@"
"$strongroom" bundle verify --quiet --allow-missing-base "$directory/staging"
mv -- "$directory"/staging/*.srvol "$directory/collect/"
