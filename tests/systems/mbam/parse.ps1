# Runs the export against the stand-in database of tests/portal, and parses each query that it sends. `run` starts this.
param([Parameter(Mandatory)] [string] $Library, [Parameter(Mandatory)] [string] $Folder)

$ErrorActionPreference = 'Stop'
Add-Type -Path $Library
$Export = Convert-Path "$PSScriptRoot/../../../cluster/mbam/Export-MbamKeys.ps1"
# Those of SQL Server 2008 and 2019.
$Parsers = 'TSql100Parser', 'TSql150Parser'
$Key = "INSERT INTO Keys VALUES ('3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11', 'secret', 1, '2025-12-03 14:05:06', 0, X'00');"
# The export builds other queries if it is to leave a part out, or does not find a column.
$Variants = @(
    @{ sql = ''; without = @() }
    @{ sql = 'ALTER TABLE Machines_Users DROP COLUMN LastUpdateTime;'; without = @() }
    @{ sql = 'DROP TABLE VolumeTypes;'; without = 'Packages', 'TpmHashes', 'Users' }
)

function Get-SentQueries {
    $sites = foreach ($layout in 'MBAM', 'Configuration Manager') {
        foreach ($variant in $Variants) {
            $path = Join-Path $Folder (New-Guid)
            $parameters = @{ Folder = $path; Without = $variant.without }
            ConvertTo-Json @{ layout = $layout; sql = $Key + $variant.sql; parameters = $parameters } >"$path.json"
            "$path.json"
        }
    }
    $sent, $answers, $console = [Collections.Generic.HashSet[string]]::new(), [IO.StringWriter]::new(), [Console]::Out
    # Every query passes through this function of the export.
    $null = Set-PSBreakpoint -Command Open-Reader -Action { $null = $sent.Add($Query) }
    [Console]::SetIn([IO.StringReader]::new($sites -join "`n"))
    [Console]::SetOut($answers)
    try { & "$PSScriptRoot/../../portal/mbam/host.ps1" } finally { [Console]::SetOut($console) }
    $failures = ("$answers".Trim() -split "`n" | ConvertFrom-Json).error -ne ''
    if ($failures) { throw "The export has failed: $failures" }
    $sent
}

# Returns the strings in the export that begin with SELECT, as wildcard patterns with * in place of each variable.
function Get-WrittenQueries {
    $script = [Management.Automation.Language.Parser]::ParseFile($Export, [ref] $null, [ref] $null)
    $strings = $script.FindAll({ $args[0].PSObject.Properties['StringConstantType'] }, $true)
    $strings.Value -clike 'SELECT *' -replace '\$(\(.*?\)|\{\w+\}|\w+)', '*'
}

function Get-SyntaxErrors([string] $Parser, [string] $Query) {
    $found = $null
    $reader = [IO.StringReader]::new($Query)
    $null = (New-Object "Microsoft.SqlServer.TransactSql.ScriptDom.$Parser" $true).Parse($reader, [ref] $found)
    $found | ForEach-Object { "line $($_.Line): $($_.Message)" }
}

$queries, $patterns = @(Get-SentQueries), @(Get-WrittenQueries)
if (-not $patterns) { throw "Found no query in $Export." }
foreach ($pattern in $patterns) {
    if (-not ($queries -like $pattern)) { throw "No variant has made the export send this query:`n$pattern" }
}
foreach ($parser in $Parsers) {
    if (-not (Get-SyntaxErrors $parser 'SELECT Id FROM Keys ORDER BY Id LIMIT 1')) { throw "$parser accepts SQLite's LIMIT." }
    foreach ($query in $queries) {
        if ($errors = Get-SyntaxErrors $parser $query) { throw "$parser refuses this query, at ${errors}`n$query" }
    }
}
$version = (Get-Item -LiteralPath $Library).VersionInfo.FileVersion
"mbam: ok, ScriptDom $version accepts $($queries.Count) forms of the export's $($patterns.Count) queries"
