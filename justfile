# Short names for what the scripts do. `just` is a convenience: nothing needs it.

# Lists the recipes.
default:
    @just --list

# Runs the gate; `just check --full [PART...]` runs the long tests. Writes nothing into the tree.
check *ARGS:
    scripts/check.sh {{ARGS}}

# Shows the main job on a sample CMDB.
demo *ARGS:
    cargo run --locked -- demo {{ARGS}}

# Measures both sides in one run; only a whole run writes docs/benchmarks.json.
bench *ARGS:
    cargo build --release --locked
    python3 bench/run.py {{ARGS}}

# Measures the coordinator against etcd; only a whole run writes docs/benchmarks.json.
bench-coordinator *ARGS:
    cargo build --release --locked -p strongroom-coordinator
    python3 bench/coordinator.py {{ARGS}}

# Measures the way from agents to depots; only a whole run writes docs/benchmarks.json.
bench-data-plane *ARGS:
    python3 bench/data_plane.py {{ARGS}}

# Builds the Debian packages, into target/packages unless told otherwise.
packages *ARGS:
    deploy/packages/build.sh {{ARGS}}

# Repairs what can be repaired without thought: formatting, and lints that have one remedy.
fix:
    cargo clippy --workspace --all-targets --locked --fix --allow-dirty --allow-staged
    cargo fmt --all

# Runs the tests whose names contain FILTER, in the gate or not; without one, all tests of the gate.
test FILTER="":
    cargo nextest run --workspace --locked {{ if FILTER == "" { "" } else { "--ignore-default-filter " + quote(FILTER) } }}

# Runs random walks over a real cluster; chaos-tests/README.md has the options.
[positional-arguments]
walk *ARGS:
    cargo build --release --locked
    PYTHONPATH=chaos-tests python3 -B -m walk --program "${CARGO_TARGET_DIR:-target}/release/strongroom" "$@"

# Builds the documentation of the code.
doc:
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked
