# shellcheck shell=bash
# How .ci/run and tests/long build. They start hundreds of nodes, so optimising the libraries saves more time
# than it takes.
# Source this file in the root of the repository to reuse that build for single tests.

# For libraries. The wrapper chooses the level of our own crates.
export CARGO_PROFILE_DEV_OPT_LEVEL=1
export RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/clippy
# Each further unit would optimise its own copy of every inline function.
export CARGO_PROFILE_DEV_CODEGEN_UNITS=1
# The benchmarks are linted too. They turn on features of shared libraries, so a command without them would build again.
export STRONGROOM_CARGO_FLAGS=--workspace
