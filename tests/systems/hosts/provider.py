"""LemonLDAP::NG as an OpenID provider, behind nginx as Debian packages it. It has its demonstration accounts."""

import json

from life import CURL
from machines import DOMAIN, wait_for

SETTINGS = "/var/lib/lemonldap-ng/conf/lmConf-1.json"
SITE = "/etc/nginx/sites-enabled/portal"
# The password of each account is its name. Only the first is in the group `timelords`, which gets the role Desk.
DESK_USER, OTHER_USER = "dwho", "rtyler"
CLIENT_SECRET = "secret-of-the-portal"


def start_provider(host, redirect_uri):
    issuer = f"https://{host.dns_name}"
    host.run(
        "openssl genrsa -traditional -out signing.key 2048 && openssl rsa -in signing.key -pubout -out signing.pub"
    )
    client = {
        "oidcRPMetaDataOptionsClientID": "strongroom",
        "oidcRPMetaDataOptionsClientSecret": CLIENT_SECRET,
        "oidcRPMetaDataOptionsRedirectUris": redirect_uri,
        "oidcRPMetaDataOptionsIDTokenSignAlg": "RS256",
        "oidcRPMetaDataOptionsIDTokenForceClaims": 1,
        "oidcRPMetaDataOptionsRequirePKCE": 1,
        "oidcRPMetaDataOptionsBypassConsent": 1,
    }
    settings = json.loads(host.path(SETTINGS).read_text())
    settings["macros"] |= {"principal": f"$uid . '@{DOMAIN}'", "roles": "inGroup('timelords') ? 'Desk' : 'Staff'"}
    settings |= {
        "domain": DOMAIN,
        "groupsBeforeMacros": 1,
        "portal": f"{issuer}/",
        "issuerDBOpenIDConnectActivation": 1,
        "oidcServiceMetaDataIssuer": issuer,
        "oidcServicePrivateKeySig": host.path("signing.key").read_text(),
        "oidcServicePublicKeySig": host.path("signing.pub").read_text(),
        "oidcServiceKeyIdSig": "signing",
        "oidcRPMetaDataOptions": {"strongroom": client},
        "oidcRPMetaDataExportedVars": {"strongroom": {"preferred_username": "principal", "roles": "roles"}},
        "oidcRPMetaDataOptionsExtraClaims": {"strongroom": {"profile": "preferred_username roles"}},
    }
    host.write(SETTINGS, json.dumps(settings))
    tls = "listen 443 ssl; ssl_certificate /etc/ssl/host.crt; ssl_certificate_key /etc/ssl/host.key;"
    host.write(SITE, host.path("/etc/lemonldap-ng/portal-nginx.conf").read_text().replace("listen 80;", tls))
    host.run("rm /etc/nginx/sites-enabled/default && systemctl start lemonldap-ng-fastcgi-server nginx")
    discover = f"{CURL} {issuer}/.well-known/openid-configuration"
    wait_for("the provider describes itself", lambda: "jwks_uri" in host.run(discover))


def enter_password(page, user):
    """Fills in the provider's form, and waits until the browser has left the provider."""
    provider = page.url.split("/")[2]
    page.locator("[name=user]").fill(user)
    page.locator("[name=password]").fill(user)
    page.get_by_role("button", name="Connect").click()
    page.wait_for_url(lambda url: url.split("/")[2] != provider)
