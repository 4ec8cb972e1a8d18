# One architecture's part of release.yml.
name: Packages

on:
  workflow_call:
    inputs:
      runner:
        type: string
        required: true
      add:
        type: boolean
        default: false
    secrets:
      GPG_KEY:
        required: false
      PFX:
        required: false
      PFX_PASSWORD:
        required: false

permissions:
  contents: read

jobs:
  build:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 150
    # A program that is linked on a newer Debian needs a newer glibc than 2.34.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names this version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - if: inputs.add
        uses: actions/download-artifact@v5
        with:
          name: release
          path: release
      - name: Build the programs, without the keys in reach of their build scripts
        id: build
        shell: bash
        env:
          ADD: ${{ inputs.add }}
        run: |
          rustup component add llvm-tools
          program=$(cluster/package/optimise)
          echo "program=$program" >>"$GITHUB_OUTPUT"
          [[ $ADD == true ]] || cluster/windows/build "$RUNNER_TEMP/windows"
      - name: Pack and sign
        shell: bash
        env:
          ADD: ${{ inputs.add && '--add' || '' }}
          GPG_KEY: ${{ secrets.GPG_KEY }}
          PFX: ${{ secrets.PFX }}
          STRONGROOM_PFX_PASSWORD: ${{ secrets.PFX_PASSWORD }}
          STRONGROOM_PROGRAM: ${{ steps.build.outputs.program }}
          STRONGROOM_TIMESTAMP_URL: ${{ vars.TIMESTAMP_URL }}
        run: |
          umask 077
          if [[ $GPG_KEY ]]; then
            gpg --batch --import <<<"$GPG_KEY"
            STRONGROOM_GPG_KEY=$(gpg --list-secret-keys --with-colons | awk -F: '$1 == "fpr" { print $10; exit }')
          fi
          if [[ $PFX ]]; then
            STRONGROOM_PFX=$RUNNER_TEMP/code.pfx
            base64 --decode --ignore-garbage <<<"$PFX" >"$STRONGROOM_PFX"
          fi
          export STRONGROOM_GPG_KEY STRONGROOM_PFX
          cluster/package/release ${ADD:+"$ADD"} release
      - name: Install the package, and run the demo
        run: apt-get install -qy "./$(echo release/strongroom_*_"$(dpkg --print-architecture)".deb)" && strongroom demo
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release
          overwrite: true
          if-no-files-found: error
