"""Names, values, ACLs and identities that sit on the edges of what the tree tells apart."""

import json

from znoded.jute.ops import Perm
from znoded.jute.records import Acl
from znoded.tree.acl import OPEN_ACL, SUPER, digest_id

ALICE = digest_id(b"alice:secret")
IDENTITIES = [
    ((b"ip", b"127.0.0.1"),),
    ((b"ip", b"::1"), (b"digest", ALICE)),
    ((b"ip", b"10.0.0.1"), (b"sasl", b"bob"), (b"x509", b"CN=bob"), (b"digest", ALICE)),
    ((b"ip", b"127.0.0.1"), SUPER),
]
TENANTS = [b"t", b"u", "é".encode()]
#: Sequence numbers around the whole 32-bit circle, on which "before" is not transitive.
NUMBERED = [
    prefix + b"%010d" % number
    for prefix in (b"id-", b"__rlock__", b"kept-id-")
    for number in (0, 1_000_000_000, 2_147_483_647, 3_000_000_000, 3_500_000_000, 9_999_999_999, -2_147_483_648)
]
NAMES = [
    *TENANTS,
    *(b"a", b"a0", b"a.", b"a b", b"A", b"lock-", b"__READ__", b"e\xcc\x81", b"x" * 600),
    *(b"zookeeper", b"zookeeper_limits", b"zookeeper_stats", b"quota", b"tenants", b"lock_delay", b"moves", b"config"),
]
BAD_NAMES = [b"", b".", b"..", b"a\0", b"\xff", b"\xed\xa0\x80", "\U0001f600".encode(), b"a/"]
VALUES = [
    *(None, b"", b"x", b"\0\xff" * 40, b"v" * 3000, b"1000", b"0" * 5000 + b"7", "١٢".encode()),
    *(b"count=0,bytes=0", b"count=999999999999999999,bytes=-5", b"AKIA" + b"A" * 16),
]
LIMITS = [b"count=2", b"count=-1,bytes=-1;countHardLimit=6", b"byteHardLimit=4000", b"countHardLimit=" + b"9" * 20]
_POLICIES = [
    {},
    {"max_bytes": 100_000},
    {"max_znodes": 12, "max_bytes": 6000, "secrets": "refuse"},
    {"max_value_bytes": 1e2, "secrets": "warn", "writes_per_second": 0.1},
    {"roles": {"writer": ["world:anyone"], "admin": [f"digest:{ALICE.decode()}"]}},
    {"prefixes": {"/t/a": {"roles": {"reader": ["ip:::1/128"]}}, "/t/A": {"roles": {"writer": ["x509:CN=bob"]}}}},
]
#: Whether Python's JSON parser takes the last ones depends on its version, its limits and the depth of the stack.
POLICIES = [
    *(json.dumps(policy).encode() for policy in _POLICIES * 2),
    *('{"max_znodes": 9}'.encode(encoding) for encoding in ("utf-8-sig", "utf-16")),
    b'{"max_bytes": NaN}',
    b'{"max_bytes": 1,}',
    b'{"max_bytes": 1.%s}' % (b"0" * 5000),
    b'{"max_bytes": %s}' % (b"1" * 700),
    b'{"roles": %s}' % (b"[" * 900 + b"]" * 900),
]
ACLS = [
    *[OPEN_ACL] * 14,
    OPEN_ACL * 2,
    (Acl(Perm.ALL, b"auth", b""), Acl(Perm.ALL, b"world", b"anyone")),
    (Acl(Perm.READ, b"world", b"anyone"), Acl(Perm.ALL, b"digest", ALICE)),
    tuple(Acl(Perm.ALL, b"ip", address) for address in (b"127.0.0.0/8", b"+010.0.0.1", b"::/0", b"0:0::1")),
    (Acl(Perm.ALL, b"sasl", b"bob"), Acl(-1, b"x509", b'cn="a,b"+ OID.2.5=#0A')),
    (Acl(Perm.ALL, b"ip", b"1::2::3"),),
    (Acl(Perm.ALL, b"digest", None),),
    (),
    None,
]
TIMES_MS = [0, -1, 1 << 40, (1 << 53) - 1]
ODD_PATHS = [
    *(None, b"", b"/", b"//", b"//a", b"/a/", b"/a//b", b"/a/b/", b"a", b"a/b", b"/.", b"/..", b"/a/.", b"/a/../b"),
    *(b"/...", b"/.a", b"/a/.b", b"/a\0", b"/\0/a", b"\0", b"/a/\1", b"/a/\x7f", b"/a/ ", b"/a/~", b"/a\n", b"/a/\xff"),
    *(f"/a/{name}".encode() for name in ("é", "\x9f", "\ue000", "\uf900", "\ufff0", "\U0001f600")),
    *(b"/zookeeper" + rest for rest in (b"", b"/", b"0", b"/a", b"/config", b"/config/a", b"/quota", b"/quota/")),
    *(b"/zookeeper" + rest for rest in (b"/quota0", b"/tenants0", b"/tenants.", b"/lock_delay", b"/moves")),
]
MORE_IDENTITIES = [
    ((b"sasl", b"super"),),
    ((b"ip", b"10.0.0.2"), (b"digest", digest_id(b"eve:x"))),
    ((b"digest", ALICE), (b"digest", digest_id(b"eve:x"))),
]
_RIGHTS = (Perm.READ, Perm.WRITE, Perm.CREATE, Perm.DELETE, Perm.ADMIN)
#: Valid for most senders. Each right is withheld from strangers, and is the only one they have.
STRICT_ACLS = [
    *((Acl(Perm.ALL ^ right, b"world", b"anyone"), Acl(right, b"digest", ALICE)) for right in _RIGHTS),
    *((Acl(right, b"world", b"anyone"), Acl(Perm.ALL, b"auth", b"")) for right in _RIGHTS),
    tuple(Acl(right, b"ip", b"10.0.0.0/%d" % (27 + at)) for at, right in enumerate(_RIGHTS)),
    (*(Acl(right, b"digest", ALICE) for right in _RIGHTS), Acl(Perm.READ, b"sasl", b"bob"), Acl(6, b"ip", b"::1")),
    (Acl(Perm.ALL, b"digest", ALICE),),
    (Acl(Perm.ALL, b"auth", None),),
    (Acl(Perm.ALL, b"auth", b""), Acl(Perm.ALL, b"auth", b"x")),
    (Acl(0, b"world", b"anyone"),),
]
BAD_ACLS = [
    *(None, (), (Acl(Perm.ALL, None, None),), (Acl(Perm.ALL, b"world", None),), (Acl(Perm.ALL, b"world", b"me"),)),
    (*OPEN_ACL, Acl(Perm.ALL, b"super", b"")),
    (Acl(Perm.ALL, b"digest", b"a"), Acl(Perm.ALL, b"digest", None)),
]
