// Checks of certificates and signatures. They are in C# because TLS calls back on a thread that cannot run
// PowerShell, and in C# 5 because Windows PowerShell compiles nothing newer.

using System;
using System.Collections.Generic;
using System.Linq;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

public sealed class StrongroomTrust {
    public X509Certificate2[] Authorities = { }, WebAuthorities = { };
    // Null until the device has a certificate, which names its cluster.
    public string Cluster;

    // Accepts a node at any address, or a web certificate for the host name.
    public RemoteCertificateValidationCallback ServerCheck() {
        return (sender, certificate, chain, errors) => {
            if (certificate == null) return false;
            var sent = chain.ChainElements.Cast<X509ChainElement>().Select(link => link.Certificate).ToArray();
            return IsNode(sent) || (!errors.HasFlag(SslPolicyErrors.RemoteCertificateNameMismatch)
                && IsServerOf(WebAuthorities, sent));
        };
    }

    public bool IsNode(X509Certificate2[] sent) {
        var parts = Identity(sent[0]).Split('/');
        return parts.Length == 5 && parts[3] == "node" && (Cluster == null || parts[2] == Cluster)
            && IsServerOf(Authorities, sent);
    }

    // The only SPIFFE URI among the alternative names, or "". .NET offers these names only as translated text.
    public static string Identity(X509Certificate2 certificate) {
        var names = certificate.Extensions["2.5.29.17"];
        if (names == null) return "";
        var uris = Members(names.RawData, 0x86).Select(uri => Encoding.ASCII.GetString(uri))
            .Where(uri => uri.StartsWith("spiffe://", StringComparison.Ordinal)).ToArray();
        return uris.Length == 1 ? uris[0] : "";
    }

    // The fields are strings, 64-bit numbers or bytes, laid out as in src/protocol/signed/statement/mod.rs.
    public static bool HasSigned(X509Certificate2 signer, object[] fields, byte[] signature) {
        var message = fields.Select(field => field is long ? BigEndian((long)field)
            : field is string ? Encoding.UTF8.GetBytes((string)field) : (byte[])field)
            .SelectMany(field => BigEndian(field.Length).Skip(4).Concat(field));
        // .NET Framework takes r and s as 32 bytes each, not as ASN.1 integers.
        var pair = Members(signature, 0x02).SelectMany(number => new byte[32].Concat(number).Skip(number.Length));
        using (var key = signer.GetECDsaPublicKey())
            return key != null && key.VerifyData(message.ToArray(), pair.ToArray(), HashAlgorithmName.SHA256);
    }

    static byte[] BigEndian(long number) {
        return Enumerable.Range(0, 8).Select(place => (byte)(number >> (56 - 8 * place))).ToArray();
    }

    // .NET Framework has no custom trust store, so any root is allowed and the path must contain one of our CAs.
    static bool IsServerOf(X509Certificate2[] authorities, X509Certificate2[] sent) {
        using (var chain = new X509Chain()) {
            chain.ChainPolicy.ExtraStore.AddRange(authorities.Concat(sent).ToArray());
            chain.ChainPolicy.ApplicationPolicy.Add(new Oid("1.3.6.1.5.5.7.3.1"));
            chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
            chain.ChainPolicy.VerificationFlags = X509VerificationFlags.AllowUnknownCertificateAuthority;
            return chain.Build(sent[0]) && chain.ChainElements.Cast<X509ChainElement>()
                .Any(link => authorities.Any(ca => ca.RawData.SequenceEqual(link.Certificate.RawData)));
        }
    }

    // The contents of the members of a DER sequence that have this tag.
    static IEnumerable<byte[]> Members(byte[] der, byte wanted) {
        int at = 1;
        ReadLength(der, ref at);
        while (at < der.Length) {
            int tag = der[at++], length = ReadLength(der, ref at);
            if (tag == wanted) yield return der.Skip(at).Take(length).ToArray();
            at += length;
        }
    }

    static int ReadLength(byte[] der, ref int at) {
        int first = der[at++], length = first < 0x80 ? first : 0;
        for (int left = first - 0x80; left > 0; left--) length = checked(length * 256 + der[at++]);
        return length;
    }
}
