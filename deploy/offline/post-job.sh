#!/usr/bin/env bash
# Confirms that a backup product has collected DIR/collect: its bundle becomes the base of the next incremental one.
#
#   post-job.sh DIR
#
# Run it only after a job that has succeeded.

set -euo pipefail

if (($# != 1)); then
    echo "usage: post-job.sh DIR" >&2
    exit 2
fi
directory=$1
if [[ ! -d $directory/collect ]]; then
    echo "$directory has no directory collect; give the directory that pre-job.sh was given" >&2
    exit 2
fi

exec 9>"$directory/lock"
flock --nonblock 9 || {
    echo "another job script is using $directory; run this one when it has ended" >&2
    exit 11
}

shopt -s nullglob
collected=("$directory"/collect/*.srvol)
if ((${#collected[@]} == 0)); then
    echo "$directory/collect holds no bundle; run pre-job.sh before the job" >&2
    exit 1
fi
rm -f -- "$directory"/base/*.srvol
mv -- "${collected[@]}" "$directory/base/"
