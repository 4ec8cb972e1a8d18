# shellcheck shell=bash
# Certificates of a CA of your own are renewed and revoked, and the CA changes.

strongroom cert renew --dir ca node-1/tls/node.crt
strongroom cert list --dir ca
strongroom server --dry-run --config node-1/node.toml # the new pair fits

strongroom cert issue --dir ca --role auditor --name leaver --out profiles/leaver
strongroom status --profile profiles/leaver
strongroom cert revoke --dir ca --identity spiffe://acme/auditor/leaver
cp ca/crl.pem node-1/tls/crl.pem
while strongroom status --profile profiles/leaver; do sleep 1; done
strongroom status --profile profiles/leaver || [ $? = 4 ] # denied: "it is revoked"
rm -r profiles/leaver

# 1. Make the new CA. Keep the old one: its ca.crt proves the receipts and checkpoints of its time (--ca ca/ca.crt).
strongroom cert ca --dir ca-2 --cluster acme

# 2. Let nodes and clients trust both. The nodes get the revocation lists of both. Their logs say that the new list is
#    not used until its CA is trusted.
cat ca/crl.pem ca-2/crl.pem > crl-of-both.pem
for n in 1 2 4; do cp crl-of-both.pem "node-$n/tls/crl.pem"; done
for bundle in node-*/tls/ca.crt profiles/*/ca.crt; do
    strongroom cert trust --bundle "$bundle" --add ca-2/ca.crt
done
for n in 1 2 4; do
    until grep -q '"authorities":2' "node-$n/log"; do sleep 1; done
done

# 3. Give everybody a certificate of the new CA.
for n in 1 2 4; do
    strongroom cert renew --dir ca-2 "node-$n/tls/node.crt"
    serial=$(strongroom cert show "node-$n/tls/node.crt" --output json | grep -o '"serial": "[0-9a-f]*"' | cut -d'"' -f4)
    until grep 'credentials reloaded' "node-$n/log" | grep -q "$serial"; do sleep 1; done
done
for profile in ops migration desk officer siem; do
    strongroom cert renew --dir ca-2 "profiles/$profile/client.crt"
done
strongroom status --profile profiles/ops

# 4. Stop trusting the old CA. The command leaves out a node whose own certificate is still of the old CA, and names it.
for bundle in node-*/tls/ca.crt profiles/*/ca.crt; do
    strongroom cert trust --bundle "$bundle" --remove ca/ca.crt
done
for n in 1 2 4; do
    until tail -n 1 <(grep 'credentials reloaded' "node-$n/log") | grep -q '"authorities":1'; do sleep 1; done
    cp ca-2/crl.pem "node-$n/tls/crl.pem"
done
strongroom status --profile profiles/ops
strongroom find --machine PC-0001 --profile profiles/desk
