"""Postfix on the submission port. It demands STARTTLS, and delivers to the mailboxes of local accounts."""

import mailbox

from machines import DOMAIN


def start_postfix(host, *users):
    host.run(f"""
        for user in {" ".join(users)}; do useradd --create-home $user; done
        postconf myhostname={host.dns_name} mydestination={DOMAIN} inet_protocols=ipv4 home_mailbox=Maildir/ \\
            smtpd_tls_cert_file=/etc/ssl/host.crt smtpd_tls_key_file=/etc/ssl/host.key \\
            smtpd_tls_security_level=encrypt smtpd_tls_received_header=yes
        postconf -M 'submission/inet=587 inet n - n - - smtpd'
        systemctl start postfix@-
    """)


def mails_of(host, user):
    folder = host.path(f"/home/{user}/Maildir")
    return list(mailbox.Maildir(folder, create=False)) if (folder / "new").exists() else []


def text_of(mail):
    parts = [part for part in mail.walk() if not part.is_multipart()]
    return "\n".join([str(mail.items()), *(part.get_payload(decode=True).decode() for part in parts)])
