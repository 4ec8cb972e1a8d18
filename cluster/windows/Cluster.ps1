# Requests to the cluster, receipts and enrolment. Secrets pass between commands only inside hash tables, because
# PowerShell's module logging records string arguments.

$RequestTimeoutMs = 30000

function ConvertTo-Certificate($Encoded) {
    foreach ($text in $Encoded) {
        [Security.Cryptography.X509Certificates.X509Certificate2]::new([Convert]::FromBase64String($text))
    }
}

# Enrols or renews if that is due, and sets $Session for the requests of one round.
function Connect-Cluster($Config) {
    $script:Session = @{
        Endpoints = @($Config.endpoints | Sort-Object { Get-Random })
        Trust     = [StrongroomTrust]::new()
    }
    $credentials = Read-Json 'certificates.json'
    $Session.Trust.Authorities = @(ConvertTo-Certificate $credentials.authorities)
    $Session.Trust.WebAuthorities = @(ConvertTo-Certificate $credentials.web_authorities)
    $own = if ($Config.thumbprint) { Get-StoredCertificate $Config.thumbprint }
    else { Get-EnrolledCertificate $Config.machine $credentials }
    if ([StrongroomTrust]::Identity($own) -cnotmatch '^spiffe://([^/]+)/agent/([^/]+)$') {
        throw 'the certificate of this device needs the URI spiffe://CLUSTER/agent/MACHINE as an alternative name'
    }
    $Session.Trust.Cluster, $Session.Machine, $Session.Certificate = $Matches[1], $Matches[2], $own
}

function Get-EnrolledCertificate($Machine, $Credentials) {
    $pair = Open-KeyPair
    $own = @(ConvertTo-Certificate $Credentials.certificates)[0]
    if ($own) { $Session.Trust.Cluster = [StrongroomTrust]::Identity($own).Split('/')[2] }
    $isOld = -not $own -or (Get-Now) - (ConvertTo-Milliseconds $own.NotBefore) -gt $DayMs
    $hasKey = [IO.File]::Exists($EnrolmentKeyPath)
    if ($isOld -or $hasKey) {
        try {
            $request = [Security.Cryptography.X509Certificates.CertificateRequest]::new(
                'CN=device', $pair, [Security.Cryptography.HashAlgorithmName]::SHA256)
            $body = @{ machine = $Machine; request = [Convert]::ToBase64String($request.CreateSigningRequest()) }
            if ($hasKey) { $body.enrolment_key = [IO.File]::ReadAllText($EnrolmentKeyPath) }
            $answer = Invoke-Api 'enrolments' $body
            $Session.Trust.Authorities = @(ConvertTo-Certificate $answer.authorities)
            $own = ConvertTo-Certificate $answer.certificates[0]
            $Credentials.certificates, $Credentials.authorities = $answer.certificates, $answer.authorities
            Write-Json 'certificates.json' $Credentials
            [IO.File]::Delete($EnrolmentKeyPath)
        } catch {
            if (-not $own) { throw }
            $Session.Warning = "the certificate was not renewed: $_"
        }
    }
    [Security.Cryptography.X509Certificates.ECDsaCertificateExtensions]::CopyWithPrivateKey($own, $pair)
}

# Tries each node once. A refusal is not final either, because that node may lag.
function Invoke-Api($Path, [hashtable]$Body) {
    $refusal = $null
    foreach ($endpoint in $Session.Endpoints) {
        try { $status, $answer = Send-Request "https://$endpoint/api/v1/$Path" $Body }
        catch { $last = "${endpoint}: $($_.Exception.GetBaseException().Message)"; continue }
        if ($status -eq 200) {
            $Session.Endpoints = @($endpoint) + @($Session.Endpoints -ne $endpoint)
            return $answer
        }
        $last = "$endpoint answered ${status}: $($answer.error.message)"
        if ($status -lt 500) { $refusal = New-Failure $last 'Status' $status }
        if ($status -in 400, 409) { break }
    }
    if ($refusal) { throw $refusal }
    throw "no node is available ($last); check the network connection and -Endpoints"
}

# Invoke-RestMethod cannot trust a CA unless the whole machine does.
function Send-Request($Url, [hashtable]$Body) {
    $request = [Net.WebRequest]::CreateHttp($Url)
    $request.ServerCertificateValidationCallback = $Session.Trust.ServerCheck()
    $request.Timeout = $request.ReadWriteTimeout = $RequestTimeoutMs
    $request.AllowAutoRedirect = $request.KeepAlive = $false
    $request.Proxy = $null
    if ($Session.Certificate) { $null = $request.ClientCertificates.Add($Session.Certificate) }
    if ($Body) {
        $request.Method, $request.ContentType = 'POST', 'application/json'
        $writer = [IO.StreamWriter]::new($request.GetRequestStream())
        # Characters, because PowerShell 7 shows string arguments of methods to the virus scanner.
        try { $writer.Write((ConvertTo-Json $Body -Depth 8 -Compress).ToCharArray()) } finally { $writer.Dispose() }
    }
    try { $response = $request.GetResponse() } catch {
        $response = $_.Exception.GetBaseException().Response
        if (-not $response) { throw }
    }
    try {
        [int]$response.StatusCode
        ConvertFrom-Json ([IO.StreamReader]::new($response.GetResponseStream()).ReadToEnd())
    } finally { $response.Dispose() }
}

function Assert-Receipt($Receipt, $KeyId) {
    $hex = { , [byte[]]@([regex]::Matches($args[0], '[0-9a-f]{2}').Value.ForEach({ [Convert]::ToByte($_, 16) })) }
    $chain = @(ConvertTo-Certificate $Receipt.certificates)
    $fields = 'strongroom receipt v1', [byte[]](& $hex $Receipt.cluster), [string]$Receipt.cluster_name,
        [long]$Receipt.term, [long]$Receipt.index, [string]$Receipt.machine, [string]$Receipt.volume,
        [byte[]](& $hex $Receipt.key_id), [byte[]](& $hex $Receipt.fingerprint),
        [long](ConvertTo-Milliseconds $Receipt.at), [byte[]]@([int]$Receipt.already_escrowed),
        [string]$Receipt.node, [long]$chain.Count
    foreach ($certificate in $chain) { $fields += , $certificate.RawData }
    $signature = [Convert]::FromBase64String($Receipt.signature)
    # The agent acts only on receipts that it has just got, so the signer must be valid now.
    $fault = if (-not [StrongroomTrust]::HasSigned($chain[0], $fields, $signature)) { 'has a wrong signature' }
    elseif (-not $Session.Trust.IsNode($chain)) { 'was not signed by a node of the cluster' }
    elseif ([StrongroomTrust]::Identity($chain[0]) -cne $Receipt.node) { 'names another signer' }
    elseif ($Receipt.key_id -ne $KeyId) { 'names another key' }
    if ($fault) { throw "the receipt for key $KeyId $fault, so escrow is not confirmed; check -Endpoints and the CA" }
}
