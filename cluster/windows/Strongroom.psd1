@{
    RootModule           = 'Strongroom.psm1'
    ModuleVersion        = '0.4.0'
    GUID                 = 'f49c2d52-4f03-4d21-a5e5-1b5b6f524304'
    Description          = 'Escrows, rotates and reports BitLocker recovery passwords with a Strongroom cluster.'
    PowerShellVersion    = '5.1'
    CompatiblePSEditions = 'Desktop', 'Core'
    FunctionsToExport    = 'Install-StrongroomAgent', 'Uninstall-StrongroomAgent', 'Invoke-StrongroomRound',
        'Get-StrongroomStatus', 'Protect-StrongroomVolume', 'Update-StrongroomKey'
}
