#!/usr/bin/env bash
# Runs a throwaway OpenSearch on the loopback address: opensearch.sh CONDA_PREFIX EMPTY_DIRECTORY HTTP_PORT TRANSPORT_PORT

set -euo pipefail
directory=$2

# OpenSearch refuses to run as root, and another user may not reach the installation.
cp -al "$1" "$directory/prefix" 2>/dev/null || { rm -rf "$directory/prefix" && cp -a "$1" "$directory/prefix"; }
home=$directory/prefix/libexec/opensearch
mkdir -p "$home/plugins" "$directory"/run/{data,logs,tmp,repo}
cp -rL "$home/config" "$directory/run/config"
sed -i '/logs\//d; /HeapDump/d; /^-Xm[sx]/d' "$directory/run/config/jvm.options"
as_user=()
if ((EUID == 0)); then
    chmod 755 "$directory"
    chown -R nobody "$directory/run"
    as_user=(setpriv --reuid=nobody --regid=nogroup --clear-groups)
fi

cd "$directory/run"
export OPENSEARCH_JAVA_HOME=$directory/prefix/lib/jvm OPENSEARCH_PATH_CONF=$PWD/config OPENSEARCH_TMPDIR=$PWD/tmp
export OPENSEARCH_JAVA_OPTS=${OPENSEARCH_JAVA_OPTS:--Xms512m -Xmx512m -XX:TieredStopAtLevel=1}
exec "${as_user[@]}" "$home/bin/opensearch" -Ediscovery.type=single-node -Enetwork.host=127.0.0.1 -Ehttp.port="$3" \
    -Etransport.port="$4" -Epath.data="$PWD/data" -Epath.logs="$PWD/logs" -Epath.repo="$PWD/repo" \
    -Ecluster.routing.allocation.disk.threshold_enabled=false
