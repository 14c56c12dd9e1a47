"""The secret scanner: finds private keys and well-known token formats in a value.

Every member must refuse the same writes, so a change to these patterns needs a new feature level.

The time is linear in the size. Each pattern starts with a literal, and a token may not follow a character of its own
alphabet, so the attempts to match a run of such characters do not overlap.
"""

from __future__ import annotations

import re

_WORD = rb"A-Za-z0-9_\-"


def _token(start: bytes, rest: bytes) -> re.Pattern[bytes]:
    """Compile a pattern that matches the literal `start` at the beginning of a word, followed by `rest`.

    The look-behind comes after the literal, so that `re` can skip between the literal's occurrences. An escaped line
    break or tab, as in JSON, counts as a word boundary.
    """
    return re.compile(rb"%s(?:(?<![%s]%s)|(?<=\\[nrt]%s))%s" % (start, _WORD, start, start, rest))


_PATTERNS = (
    ("private key", re.compile(rb"-----BEGIN [A-Z0-9 ]{0,30}PRIVATE KEY(?: BLOCK)?-----")),
    # The same in base64, as Kubernetes stores it: RSA, EC, OpenSSH and PKCS 8.
    (
        "private key",
        re.compile(
            rb"LS0tLS1CRUdJTiB(?:SU0EgUFJJVkFURSBLRVk|FQyBQUklWQVRFIEtFW|PUEVOU1NIIFBSSVZBVEUgS0VZ|QUklWQVRFIEtFW)"
        ),
    ),
    ("private key", re.compile(rb"PuTTY-User-Key-File-[0-9]: ")),
    ("private key", re.compile(rb"AGE-SECRET-KEY-1[A-Z0-9]{58}")),
    ("AWS access key", _token(b"AKIA", rb"[A-Z0-9]{16}(?![A-Za-z0-9+/])")),
    ("AWS access key", _token(b"ASIA", rb"[A-Z0-9]{16}(?![A-Za-z0-9+/])")),
    ("Azure storage key", re.compile(rb"AccountKey=[A-Za-z0-9+/]{86}==")),
    ("GitHub token", _token(b"gh", rb"[pousr]_[A-Za-z0-9]{36}")),
    ("GitHub token", _token(b"github_pat_", rb"[A-Za-z0-9_]{40}")),
    ("GitLab token", _token(b"glpat-", rb"[%s]{20}" % _WORD)),
    ("Google API key", _token(b"AIza", rb"[%s]{35}(?![%s])" % (_WORD, _WORD))),
    ("JSON Web Token", _token(b"eyJ", rb"[%s]{8,}+\.eyJ[%s]{4,}+\.[%s]{16}" % (_WORD, _WORD, _WORD))),
    ("npm token", _token(b"npm_", rb"[A-Za-z0-9]{36}")),
    ("PyPI token", _token(b"pypi-AgE", rb"[%s]{50}" % _WORD)),
    ("Slack token", _token(b"xox", rb"[abeprs]-[0-9]{1,16}-[A-Za-z0-9\-]{10}")),
    ("Stripe key", re.compile(rb"k_live_(?<=[sr]k_live_)[A-Za-z0-9]{20}")),
    ("Vault token", _token(rb"hvs\.", rb"[%s]{24}" % _WORD)),
)
#: No pattern matches fewer bytes.
_SHORTEST_BYTES = 17


def find_secret(value: bytes) -> str | None:
    """Return the kind of secret found in `value`, or None. The result never quotes the value."""
    if len(value) >= _SHORTEST_BYTES:
        for kind, pattern in _PATTERNS:
            if pattern.search(value):
                return kind
    return None
