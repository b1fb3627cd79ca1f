#!/usr/bin/env bash
# Lints Python with ruff, shell with shellcheck and JavaScript with oxlint, and type-checks Python source (not tests) with mypy.
# The files listed in scripts/lint-exempt.txt are left out. scripts/check.sh installs the tools.

set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

files=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard | grep -vxFf scripts/lint-exempt.txt)
python=()
python_source=()
shell=()
while IFS= read -r file; do
    [[ -f $file ]] || continue
    interpreter=$(head -c 80 "$file" | tr -d '\0' | sed -n '1s/^#!//p')
    if [[ $file == *.py || $interpreter == *python* ]]; then
        python+=("$file")
        case "/$file" in
            */tests/* | */test_*.py | *_test.py | */conftest.py) ;;
            *) python_source+=("$file") ;;
        esac
    elif [[ $file == *.sh || $interpreter =~ [/\ ](ba|da)?sh($|\ ) ]]; then
        shell+=("$file")
    fi
done <<<"$files"

echo "${#python[@]} Python files (${#python_source[@]} of them source), ${#shell[@]} shell scripts"
status=0
ruff check --no-cache -- "${python[@]}" || status=1
ruff format --no-cache --check -- "${python[@]}" || status=1
MYPYPATH=bench:chaos-tests:deploy/applications:crates/testkit/standins mypy --strict --explicit-package-bases --follow-imports=silent --cache-dir=/dev/null -- "${python_source[@]}" || status=1
shellcheck -- "${shell[@]}" || status=1
oxlint --deny-warnings console/src console/tests || status=1
exit "$status"
