# Installation, and the parts of Windows that hold the agent: its folder, its task and its private key.

$AgentName = 'Strongroom agent'
$ModuleFolder = [IO.Path]::Combine($ProgramFiles, 'WindowsPowerShell', 'Modules', 'Strongroom')

function Install-StrongroomAgent {
    <# .SYNOPSIS
    Installs or updates the module, its settings and its scheduled task. #>
    [CmdletBinding()]
    param(
        [ValidatePattern('^([\w.-]+|\[[0-9a-f:]+\]):\d+$')][string[]]$Endpoints,
        [string]$EnrolmentKeyFile,
        [ValidatePattern('^[A-Za-z0-9._-]{1,63}$')][string]$Machine,
        [ValidatePattern('^[0-9a-f]{40}$')][string]$Thumbprint,
        [string]$CaFile,
        [string]$WebCaFile,
        [ValidateRange(0, 3650)][int]$RotateDays
    )
    $config, $credentials = (Read-Json 'agent.json'), (Read-Json 'certificates.json')
    if ($Endpoints) { $config.endpoints = $Endpoints }
    if ($Machine) { $config.machine = $Machine } elseif (-not $config.machine) { $config.machine = $env:COMPUTERNAME }
    if ($Thumbprint -or $EnrolmentKeyFile) { $config.thumbprint = $Thumbprint }
    if ($PSBoundParameters.ContainsKey('RotateDays')) { $config.rotate_days = $RotateDays }
    if ($EnrolmentKeyFile) {
        if ($Thumbprint) { throw 'give either -EnrolmentKeyFile or -Thumbprint' }
        $text = "$(Get-Content -LiteralPath $EnrolmentKeyFile -Raw)".Trim()
        if ($text -cnotmatch '^sre1(\.[A-Za-z0-9+/=]+){4,}$') {
            throw '-EnrolmentKeyFile has no enrolment key; use the file that `strongroom enrolment create` wrote'
        }
        $credentials.authorities = ($text -split '\.', 5)[4].Split('.')
    }
    if ($CaFile) { $credentials.authorities = @(Read-Pem $CaFile) }
    if ($WebCaFile) { $credentials.web_authorities = @(Read-Pem $WebCaFile) }
    $hasIdentity = $config.thumbprint -or $credentials.certificates -or $EnrolmentKeyFile -or
        [IO.File]::Exists($EnrolmentKeyPath)
    if (-not ($config.endpoints -and $hasIdentity -and (ConvertTo-Certificate $credentials.authorities))) {
        throw 'give -Endpoints, and either -EnrolmentKeyFile or -Thumbprint with -CaFile'
    }
    $null = New-Item -ItemType Directory -Force -Path $Folder, $ModuleFolder
    Protect-Folder
    $lock = Lock-Folder
    try {
        if ($EnrolmentKeyFile) { Write-File $EnrolmentKeyPath @{ Text = $text } }
        Write-Json 'certificates.json' $credentials
        Write-Json 'agent.json' $config
        if ($PSScriptRoot -ne $ModuleFolder) {
            # By name: the folder of a deployment may hold the enrolment key too, and everybody can read modules.
            foreach ($name in $Scripts + 'Trust.cs', 'Strongroom.psm1', 'Strongroom.psd1') {
                Copy-Item -LiteralPath (Join-Path $PSScriptRoot $name) -Destination $ModuleFolder -Force
            }
        }
    } finally { $lock.Dispose() }
    Register-AgentTask
}

function Uninstall-StrongroomAgent {
    <# .SYNOPSIS
    Removes the task, the files and the enrolled key pair. Volumes and their protectors stay as they are. #>
    [CmdletBinding()]
    param()
    Unregister-AgentTask
    if (Test-Path -LiteralPath $Folder) { (Lock-Folder).Dispose() }
    # The service of the MSI takes the key pair over, and could store no more keys without it.
    if (-not (Test-Path -LiteralPath (Join-Path $ProgramFiles 'Strongroom Agent'))) { Remove-KeyPair }
    foreach ($path in $Folder, $ModuleFolder) {
        if (Test-Path -LiteralPath $path) { Remove-Item -LiteralPath $path -Recurse -Force }
    }
}

function Read-Pem($Path) {
    $blocks = [regex]::Matches("$(Get-Content -LiteralPath $Path -Raw)", '(?<=BEGIN CERTIFICATE-----)[^-]+')
    if (-not $blocks.Count) { throw "$Path holds no certificate (PEM, BEGIN CERTIFICATE)" }
    $blocks.Value -replace '\s'
}

# Full access for SYSTEM and Administrators, and nothing inherited.
function Protect-Folder {
    $acl = Get-Acl -LiteralPath $Folder
    $acl.SetSecurityDescriptorSddlForm('D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)', 'Access')
    Set-Acl -LiteralPath $Folder -AclObject $acl
}

function Register-AgentTask {
    $shell = "$env:SystemRoot\System32\WindowsPowerShell\v1.0\powershell.exe"
    $command = "Import-Module '$ModuleFolder'; Invoke-StrongroomRound -Retry"
    $words = "-NoProfile -NonInteractive -ExecutionPolicy Bypass -Command `"$command`""
    $task = @{
        Action    = New-ScheduledTaskAction -Execute $shell -Argument $words
        Trigger   = New-ScheduledTaskTrigger -Once -At (Get-Date).AddMinutes(1) -RepetitionInterval '01:30:00' `
            -RandomDelay '00:15:00'
        Principal = New-ScheduledTaskPrincipal -UserId 'S-1-5-18' -LogonType ServiceAccount -RunLevel Highest
        Settings  = New-ScheduledTaskSettingsSet -AllowStartIfOnBatteries -DontStopIfGoingOnBatteries `
            -StartWhenAvailable -MultipleInstances IgnoreNew -ExecutionTimeLimit '03:00:00'
    }
    $null = Register-ScheduledTask -TaskName $AgentName -Force @task -ErrorAction Stop
}

function Unregister-AgentTask {
    if (-not (Get-ScheduledTask -TaskName $AgentName -ErrorAction SilentlyContinue)) { return }
    Stop-ScheduledTask -TaskName $AgentName -ErrorAction Stop
    Unregister-ScheduledTask -TaskName $AgentName -Confirm:$false -ErrorAction Stop
}

function Get-StoredCertificate($Thumbprint) { Get-Item -LiteralPath "Cert:\LocalMachine\My\$Thumbprint" }

# Windows stores a named key when it makes it, so an enrolment whose answer is lost is repeated with the same pair.
function Open-KeyPair {
    $provider = [Security.Cryptography.CngProvider]::MicrosoftSoftwareKeyStorageProvider
    if (-not [Security.Cryptography.CngKey]::Exists($AgentName, $provider, 'MachineKey')) {
        $how = [Security.Cryptography.CngKeyCreationParameters]@{ Provider = $provider }
        $how.KeyCreationOptions = 'MachineKey'
        $algorithm = [Security.Cryptography.CngAlgorithm]::ECDsaP256
        [Security.Cryptography.CngKey]::Create($algorithm, $AgentName, $how).Dispose()
    }
    [Security.Cryptography.ECDsaCng]::new([Security.Cryptography.CngKey]::Open($AgentName, $provider, 'MachineKey'))
}

function Remove-KeyPair { (Open-KeyPair).Key.Delete() }
