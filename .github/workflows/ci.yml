name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      # Root on Debian, so the scripts install their own tools. Tests mount disks and make network namespaces.
      image: rust:1.100-trixie
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - name: Install clippy and rustfmt
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -q
          apt-get install -qy --no-install-recommends libatomic1 bzip2
          rustup component add clippy rustfmt
      # For PowerShell and actionlint, which Debian does not have. A missing tool fails the run.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run

  msi:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    # Root on Debian, so the script installs its own tools. Releases are built on the same image.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cluster/windows/build built
      - uses: actions/upload-artifact@v4
        with:
          name: strongroom-windows
          path: built
          if-no-files-found: error
      - name: Build a newer MSI and a node, for the jobs on Windows
        run: |
          cargo build --locked --bin strongroom
          mkdir for-tests
          strip -o for-tests/strongroom-linux target/debug/strongroom
          cluster/windows/installer/build built/strongroom.exe 100.0.0 for-tests/newer.msi
      - uses: actions/upload-artifact@v4
        with:
          name: for-tests
          path: for-tests
          retention-days: 1

  # The x64 runners are Windows Server, where BitLocker is a feature that needs a restart.
  # This one is Windows 11 Enterprise, which has BitLocker, and runs programs for x64 by emulation.
  self-test:
    runs-on: windows-11-arm
    timeout-minutes: 60
    env:
      # aws-lc then needs no assembler.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Add the target, and the resource compilers of the Windows SDK
        run: |
          rustup target add x86_64-pc-windows-msvc
          $tools = Get-Item "${env:ProgramFiles(x86)}\Windows Kits\10\bin\10.*\x64\mc.exe" | Select-Object -Last 1
          Add-Content $env:GITHUB_PATH $tools.DirectoryName
      - run: cargo run --locked --target x86_64-pc-windows-msvc --bin strongroom -- agent self-test
      - name: Test the access lists, which Wine does not keep
        if: ${{ !cancelled() }}
        run: cargo test --locked --target x86_64-pc-windows-msvc --package strongroom-util --lib

  msi-on-windows:
    needs: msi
    runs-on: windows-11-arm
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - name: Install, change and clear settings, and upgrade
        run: |
          $steps = [ordered]@{
            'strongroom.msi MODE=escrow-only ROTATEDAYS=90 RECOVERYDAYS=5 ZONE=west' = 'escrow-only,90,5,west'
            'strongroom.msi ZONE=north'                                              = 'escrow-only,90,5,north'
            'strongroom.msi RECOVERYDAYS=""'                                         = 'escrow-only,90,,north'
            'strongroom.msi'                                                         = 'escrow-only,90,,north'
            'newer.msi ZONE=east ROTATEDAYS=""'                                      = 'escrow-only,,,east'
          }
          foreach ($what in $steps.Keys) {
            $code = (Start-Process msiexec "/i $what /qn /l*v install.log" -Wait -PassThru).ExitCode
            if ($code -notin 0, 3010) { Get-Content install.log; exit $code }
            if ((Get-Service Strongroom).Status -ne 'Running') { throw 'the service does not run' }
            $settings = Get-ItemProperty HKLM:\SOFTWARE\Strongroom
            $found = "$($settings.Mode),$($settings.RotateDays),$($settings.RecoveryDays),$($settings.Zone)"
            if ($found -ne $steps[$what]) { throw "after $what, the settings are: $found" }
          }
          $products = Get-ItemProperty HKLM:\SOFTWARE\Microsoft\Windows\CurrentVersion\Uninstall\*
          $versions = ($products | Where-Object DisplayName -eq 'Strongroom Agent').DisplayVersion
          if ("$versions" -ne '100.0.0') { throw "the installed versions are: $versions" }
      - name: Run the self-test of the installed program
        run: '& "$env:ProgramFiles\Strongroom Agent\strongroom.exe" agent self-test'
      - name: Remove
        run: exit (Start-Process msiexec '/x newer.msi /qn' -Wait -PassThru).ExitCode

  # A node needs Linux, and only the x64 runners have WSL.
  enrolment-on-windows:
    needs: msi
    runs-on: windows-2025
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        # The second is a legacy provider, as in the default templates of AD CS.
        provider: [Microsoft Software Key Storage Provider, Microsoft RSA SChannel Cryptographic Provider]
    env:
      PROVIDER: ${{ matrix.provider }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - run: wsl --install Debian --no-launch
      - name: Enrol by a computer certificate whose key cannot leave the store
        run: |
          $usual = @{ Type = 'Custom'; CertStoreLocation = 'Cert:\LocalMachine\My'; HashAlgorithm = 'SHA256'
                      KeyAlgorithm = 'RSA'; KeyLength = 2048; KeyExportPolicy = 'NonExportable' }
          $ca = New-SelfSignedCertificate @usual -Subject 'CN=Test CA' -KeyUsage CertSign `
            -TextExtension '2.5.29.19={critical}{hex}30030101ff'
          New-SelfSignedCertificate @usual -Signer $ca -Provider $env:PROVIDER -DnsName "$(hostname).corp.example" `
            -TextExtension '2.5.29.37={text}1.3.6.1.5.5.7.3.2'
          Set-Content agent-ca.crt $ca.ExportCertificatePem()

          wsl -d Debian -u root --exec install strongroom-linux /usr/local/bin/strongroom
          Start-Process wsl '-d Debian -u root --exec /usr/local/bin/strongroom dev --dir /srv/dev --nodes 1 --base-port 7420'
          wsl -d Debian -u root --exec timeout 120 sh -c 'until cp agent-ca.crt /srv/dev/node-1/ && cp /srv/dev/ca/ca.crt .; do sleep 1; done'

          $code = (Start-Process msiexec "/i strongroom.msi /qn ENDPOINTS=127.0.0.1:7420 CLUSTERCA=$PWD\ca.crt" -Wait -PassThru).ExitCode
          if ($code) { exit $code }
          # The node needs a moment to start, and to load the CA.
          foreach ($attempt in 1..12) {
            & "$env:ProgramFiles\Strongroom Agent\strongroom.exe" agent enrol
            if (-not $LASTEXITCODE) { break }
            Start-Sleep 10
          }
          exit $LASTEXITCODE
