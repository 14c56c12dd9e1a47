"""The settings of TLS, logins and the audit log, and the protections that znoded lacks."""

from tests.config.deployments import AUTH
from tests.config.zoo_cfg.cases import (
    ADMIN_STORE,
    ADMIN_TLS,
    CLUSTER,
    JAAS,
    METRICS,
    PLAIN,
    QUORUM_STORES,
    QUORUM_TLS,
    TLS,
    USERS,
)

SUITE = "TLS_AES_128_GCM_SHA256"
_METRICS_STORE = METRICS(
    "metricsProvider.ssl.keyStore.location=metrics.pem", {"metrics.tls.certificate": "metrics.pem"}
)
_METRICS_TLS = _METRICS_STORE(
    "metricsProvider.ssl.trustStore.location=metrics-ca.pem", {"metrics.tls.client_ca": "metrics-ca.pem"}
)


def _of_every_listener(case, ssl, table):
    return [
        case(f"{ssl}.keyStore.password=\n{ssl}.crl=false\n{ssl}.ciphersuites=\n{ssl}.keyStore.type=PEM"),
        case(
            f"{ssl}.keyStore.password=one\n{ssl}.trustStore.password=two",
            {f"{table}.password": "one", f"{table}.ca_password": "two"},
        ),
        case(
            f"{ssl}.keyStore.passwordPath=secret\n{ssl}.trustStore.passwordPath=other-secret",
            {f"{table}.password_file": "secret", f"{table}.ca_password_file": "other-secret"},
        ),
        case(f"{ssl}.crl=true", {f"{table}.crl_distribution_points": True}),
        case(
            f"{ssl}.enabledProtocols=TLSv1.1, TLSv1.3",
            {f"{table}.protocols": ["TLSv1.3"]},
            notes=f"{ssl}.enabledProtocols: TLSv1.1",
        ),
        case(f"{ssl}.ciphersuites={SUITE}", {f"{table}.cipher_suites": [SUITE]}),
        case(f"{ssl}.trustStore.type=bcfks", refused=f"{ssl}.trustStore.location: ca.pem BCFKS"),
    ]


def _without_stores(ssl, required_by):
    return [f"{ssl}.{store}.location: {required_by}" for store in ("keyStore", "trustStore")]


STORES = [
    *_of_every_listener(TLS, "ssl", "client.tls"),
    *_of_every_listener(QUORUM_TLS, "ssl.quorum", "cluster.tls"),
    *_of_every_listener(ADMIN_TLS, "ssl.quorum", "admin.tls"),
    *_of_every_listener(_METRICS_TLS, "metricsProvider.ssl", "metrics.tls"),
    TLS("ssl.keyStore.location=own.bcfks", refused="ssl.keyStore.location: own.bcfks BCFKS"),
    TLS(
        "ssl.keyStore.location=gone\nssl.trustStore.passwordPath=lost",
        refused=["ssl.keyStore.location: gone", "ssl.trustStore.passwordPath: lost"],
    ),
    QUORUM_TLS("admin.forceHttps=true\nssl.quorum.keyStore.location=gone", refused="ssl.quorum.keyStore.location"),
    TLS("ssl.enabledProtocols=TLSv1.1", refused="ssl.enabledProtocols: TLSv1.1 TLSv1.2 TLSv1.3"),
    TLS(f"ssl.enabledProtocols=TLSv1.2\nssl.ciphersuites={SUITE}", refused="ssl.ciphersuites"),
    PLAIN("secureClientPort=2282", refused=_without_stores("ssl", "secureClientPort")),
    PLAIN("client.portUnification=true", refused=_without_stores("ssl", "client.portUnification")),
    *(
        CLUSTER(f"{name}=true", refused=_without_stores("ssl.quorum", name))
        for name in ("sslQuorum", "portUnification")
    ),
    *(
        PLAIN(f"{name}=true", refused=f"ssl.quorum.keyStore.location: {name}")
        for name in ("admin.forceHttps", "admin.portUnification")
    ),
    METRICS("metricsProvider.httpsPort=7443", refused=_without_stores("metricsProvider.ssl", "metrics")),
]

_NEED, _WANT = "metricsProvider.ssl.need.client.auth", "metricsProvider.ssl.want.client.auth"
TLS_MODES = [
    *(TLS(f"ssl.clientAuth={text}") for text in ("NEED", "")),
    TLS("ssl.clientAuth=Want", {"client.tls.client_auth": "want"}),
    TLS(
        "ssl.clientAuth=none\nssl.crl=true",
        {"client.tls.client_ca": None},
        notes=["ssl.trustStore.location", "ssl.crl"],
    ),
    TLS("ssl.clientAuth=false", refused="ssl.clientAuth: false need want none"),
    TLS("ssl.quorum.clientAuth=none", notes="ssl.quorum.clientAuth"),
    QUORUM_TLS("ssl.clientAuth=none", notes="ssl.clientAuth"),
    *(QUORUM_TLS(f"ssl.quorum.clientAuth={text}", {"cluster.tls.client_auth": text}) for text in ("want", "none")),
    *(QUORUM_TLS(f"ssl.quorum.hostnameVerification={on}", {"cluster.tls.verify_hosts": on}) for on in (True, False)),
    QUORUM_TLS("ssl.quorum.clientHostnameVerification=false", {"cluster.tls.verify_incoming_hosts": False}),
    QUORUM_TLS("portUnification=true", {"cluster.tls.port_unification": True}),
    QUORUM_STORES("portUnification=true", {"cluster.tls.port_unification": True, "cluster.tls.dial_plain": True}),
    CLUSTER("sslQuorum=false\nportUnification=false\nquorum.auth.enableSasl=false"),
    PLAIN("sslQuorum=true\nquorum.auth.enableSasl=true", notes=["sslQuorum", "quorum.auth.enableSasl"]),
    ADMIN_STORE("admin.forceHttps=true"),
    ADMIN_STORE("admin.portUnification=true", {"admin.tls.port_unification": True}, notes="admin.portUnification"),
    ADMIN_TLS("admin.portUnification=true"),
    ADMIN_TLS("admin.enableServer=false", {"admin.optional": False}, overrides={"admin.listen": ":8083"}),
    PLAIN("admin.needClientAuth=true", refused="admin.needClientAuth: admin.forceHttps"),
    _METRICS_TLS("metricsProvider.httpPort=7001", {"metrics.listen": ":7001"}),
    _METRICS_TLS("metricsProvider.httpsPort=7443", {"metrics.listen": ":7443"}),
    _METRICS_TLS(
        "metricsProvider.httpsPort=7443\nmetricsProvider.httpPort=7001",
        {"metrics.listen": ":7443"},
        notes="metricsProvider.httpPort",
    ),
    _METRICS_TLS(f"{_WANT}=false"),
    _METRICS_TLS(f"{_NEED}=False", {"metrics.tls.client_auth": "want"}),
    _METRICS_TLS(
        f"{_NEED}=false\n{_WANT}=False",
        {"metrics.tls.client_ca": None},
        notes="metricsProvider.ssl.trustStore.location",
    ),
    _METRICS_STORE(f"{_NEED}=false"),
]

_SASL, _ENFORCE = "sessionRequireClientSASLAuth", "enforce.auth.enabled=true\nenforce.auth.schemes"
_AUDIT = PLAIN("audit.enable=true", {"audit.enabled": True})
LOGINS = [
    USERS,
    *(
        USERS(f"{_SASL}={text}", {"auth.require": ["sasl"]}, notes=_SASL)
        for text in ("TRUE", "yes", "on", "1", '"true"', "true # why")
    ),
    *(USERS(f"{_SASL}={text}") for text in ("false", "", "10", "not true")),
    USERS(f"{_SASL}=true\n{_ENFORCE}=ip", {"auth.require": ["sasl"]}, notes=[_SASL, f"enforce.auth.schemes: {_SASL}"]),
    USERS(f"{_SASL}=false\n{_ENFORCE}=sasl, x509", {"auth.require": ["sasl", "x509"]}),
    TLS(f"{_ENFORCE}=x509,ip", {"auth.require": ["x509", "ip"]}, notes="enforce.auth.schemes: ip"),
    USERS("enforce.auth.enabled=false\nenforce.auth.schemes=sasl", notes="enforce.auth.schemes"),
    PLAIN(f"{_SASL}=true", refused=_SASL),
    PLAIN("enforce.auth.enabled=true", refused="enforce.auth.enabled: enforce.auth.schemes"),
    *(PLAIN(f"{_ENFORCE}={scheme}", refused="enforce.auth.schemes") for scheme in ("x509", "token")),
    PLAIN(
        "superUser=a\nsuperUser.1=b\nsuperUser.2=\nsuperUsers=c",
        {"auth.superusers": ["sasl:a", "sasl:b"]},
        notes="superUsers",
    ),
    PLAIN(
        "superUser=a\nX509AuthenticationProvider.superUser=CN=c,O=d", {"auth.superusers": ["sasl:a", "x509:CN=c,O=d"]}
    ),
    USERS("SASLAuthenticationProvider.superPassword=root", {"auth.sasl_users.super": "root"}, notes=f"{JAAS}: super"),
    PLAIN.with_jaas("Server { a.B required user_super=old; };")(
        "SASLAuthenticationProvider.superPassword=root", {"auth.sasl_users.super": "root"}, notes=JAAS
    ),
    PLAIN.with_jaas("Client { a.B required user_a=b; };")(
        "SASLAuthenticationProvider.superPassword=root",
        notes=[f"{JAAS}: conf/jaas.conf Server", "SASLAuthenticationProvider.superPassword"],
    ),
    PLAIN.with_jaas("Server { a.B required user_a=b; }; Zk { a.B required user_c=d; };")(
        "sasl.serverconfig=Zk", {"auth.sasl_users.c": "d"}
    ),
    PLAIN.with_jaas('Server { a.B required user_bob="" user_c="${{d}}"; };')(
        keys={"auth.sasl_users.c": "${{d}}"}, notes=f"{JAAS}: bob"
    ),
    PLAIN.with_jaas(b'Server { a.B required user_c="\xc3\xa9"; };')(keys={"auth.sasl_users.c": "é"}),
    PLAIN.with_jaas(b'Server { a.B required user_c="\xe9"; };')(refused=f"{JAAS}: conf/jaas.conf UTF-8"),
    PLAIN.with_jaas('Server { a.B required user_bob="x${y}"; };')(refused=f"{JAAS}: bob"),
    PLAIN.with_jaas("\n\nServer")(refused=f"{JAAS}: conf/jaas.conf 3"),
    PLAIN.with_jaas(None)(refused=f"{JAAS}: conf/jaas.conf"),
    USERS(f"{JAAS}==jaas.conf"),
    PLAIN.with_jaas("Server {")(
        keys={"auth.sasl_users.c": "d"}, files={"jaas.conf": "Server { a.B required user_c=d; };"}
    ),
    PLAIN(f"authProvider.1={AUTH}.SASLAuthenticationProvider", notes=JAAS),
    USERS(f"authProvider.1={AUTH}.SASLAuthenticationProvider"),
    _AUDIT(notes="audit.enable: auditlog.file"),
    _AUDIT("auditlog.file=audit.log", {"audit.file": "audit.log"}),
    _AUDIT("auditlog.file=audit.log\nlog.dir=logs", {"audit.file": "logs/audit.log"}),
    PLAIN("audit.enable=false"),
]


def _kerberos(options="keyTab=zk.keytab"):
    return PLAIN.with_jaas(f"Server {{ a.Krb5LoginModule required {options}; }};")(
        keys={"auth.kerberos.keytab": "zk.keytab"}
    )


_HOST, _REALM = "kerberos.removeHostFromPrincipal", "kerberos.removeRealmFromPrincipal"
_RULES = {
    _HOST: "true",
    _REALM: "true",
    "security.auth_to_local": "DEFAULT",
    "kerberos.security.auth_to_local": "DEFAULT",
}
KERBEROS = [
    *map(_kerberos, ('keyTab="FILE:zk.keytab"', 'keyTab="file:zk.keytab" principal="*"')),
    _kerberos("keyTab=beside")(keys={"auth.kerberos.keytab": "conf/beside"}, files={"conf/beside": b"\x05\x01"}),
    _kerberos('keyTab=zk.keytab principal="zk/a@B"')(keys={"auth.kerberos.principal": "zk/a@B"}),
    _kerberos("keyTab=zk.keytab user_a=b; a.Digest required user_c=d")(keys={"auth.sasl_users.c": "d"}),
    *(
        _kerberos(options)(f"{_HOST}=true", refused=f"{JAAS}: Server conf/jaas.conf")
        for options in ("useTicketCache=true", 'keyTab="${a}"', 'keyTab=zk.keytab principal="${a}"')
    ),
    _kerberos("keyTab=secret")(refused=f"{JAAS}: secret"),
    _kerberos()("java.security.krb5.conf=krb5", {"auth.kerberos.krb5_conf": "conf/krb5"}, files={"conf/krb5": ""}),
    _kerberos()("java.security.krb5.conf=gone", refused="java.security.krb5.conf: gone"),
    _kerberos()("java.security.krb5.realm=B.ORG", {"auth.kerberos.default_realm": "B.ORG"}),
    _kerberos()("security.auth_to_local=RULE:[1:$1]", {"auth.kerberos.auth_to_local": "RULE:[1:$1]"}),
    _kerberos()("security.auth_to_local=RULE:[2:$3]", refused="security.auth_to_local: RULE:[2:$3] $0 $2"),
    _kerberos()(f"{_HOST}=true\n{_REALM}=false", {"auth.kerberos.remove_host": True}),
    _kerberos()(f"{_HOST}=TRUE\n{_REALM}=true", {"auth.kerberos.remove_realm": True}, notes=f"{_HOST}: TRUE"),
    *(PLAIN(f"{name}={value}", refused=f"{name}: {JAAS}") for name, value in _RULES.items()),
    *(USERS(f"{name}={value}", notes=name) for name, value in _RULES.items()),
    PLAIN(f"{_HOST}=false"),
    PLAIN(f"{_HOST}=true\nclientPort=x", refused=[_HOST, "clientPort"]),
]


def _logins(own, accepted="user_a=1 user_b=2 debug=true", names=("QuorumLearner", "QuorumServer")):
    """Members of every release must derive this secret from the logins a and b."""
    return CLUSTER.with_jaas(f"{names[0]} {{ a.B required {own}; }}; {names[1]} {{ a.B required {accepted}; }};")(
        keys={"cluster.secret": "622dec45952a4e2d98fa9f995244d2a9d9c9b95e81c1b8ff04a9f85002594269"}, notes=JAAS
    )


def _quorum_kerberos(case, section="QuorumServer"):
    return case.with_jaas(f"{section} {{ a.Krb5LoginModule required; a.B optional; }};")(
        f"{_ENABLE}=true", notes=[JAAS, _ENABLE]
    )


_ENABLE = "quorum.auth.enableSasl"
QUORUM_LOGINS = [
    *(
        _logins("username=a password=1")(f"{name}=true", notes=name)
        for name in (_ENABLE, "quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl")
    ),
    _logins("username=b password=2", "user_a=1", ("Out", "In"))(
        f"{_ENABLE}=true\nquorum.auth.learner.saslLoginContext=Out\nquorum.auth.server.saslLoginContext=In",
        notes=_ENABLE,
    ),
    *(
        case(f"{_ENABLE}=true", refused=f"{_ENABLE}: conf/jaas.conf QuorumLearner")
        for case in (
            *map(_logins, ("username=a", "password=1", "username=a password=1; a.C required")),
            _logins("username=a password=1", names=("Other", "QuorumServer")),
        )
    ),
    _logins('username=a password="${b}"')(f"{_ENABLE}=true", refused=f"{_ENABLE}: conf/jaas.conf"),
    CLUSTER(f"{_ENABLE}=true", refused=f"{_ENABLE}: {JAAS}"),
    *(
        _quorum_kerberos(QUORUM_TLS, name)(keys={"cluster.tls.verify_hosts": True})
        for name in ("QuorumServer", "QuorumLearner")
    ),
    _quorum_kerberos(CLUSTER)(refused=_ENABLE),
    *(
        _quorum_kerberos(QUORUM_TLS)(weaker, refused=_ENABLE)
        for weaker in (
            "ssl.quorum.clientAuth=want",
            "portUnification=true",
            "ssl.quorum.hostnameVerification=false",
            "ssl.quorum.clientHostnameVerification=false",
        )
    ),
]


def _lacking(name, asking, harmless, used=PLAIN, unused=None):
    """`used` has the part that the setting protects, and `unused` does not."""
    idle = [unused(f"{name}={asking}", notes=name), unused(f"{name}={harmless[0]}")] if unused else []
    return [used(f"{name}={asking}", refused=name), *(used(f"{name}={each}") for each in harmless), *idle]


LACKING = [
    *_lacking(
        "authProvider.2",
        f"{AUTH}.KeyAuthenticationProvider",
        ["", *(f"{AUTH}.{kind}AuthenticationProvider" for kind in ("X509", "Digest", "IP", "Ensemble"))],
    ),
    *_lacking("DigestAuthenticationProvider.enabled", "false", ["TRUE"]),
    *_lacking("DigestAuthenticationProvider.digestAlg", "SHA-256", ["SHA", "sha1", "SHA-1"]),
    *_lacking("ssl.ocsp", "true", ["false"], TLS, QUORUM_TLS),
    *_lacking("ssl.clientHostnameVerification", "true", ["false"], TLS, QUORUM_TLS),
    *_lacking("ssl.context.supplier.class", "a.B", [""], TLS, QUORUM_TLS),
    *_lacking("ssl.authProvider", "token", ["", "x509"], TLS, QUORUM_TLS),
    *_lacking("ssl.quorum.ocsp", "true", ["false"], QUORUM_TLS, CLUSTER),
    *_lacking("ssl.quorum.context.supplier.class", "a.B", [""], QUORUM_TLS, TLS),
    *_lacking(
        "audit.impl.class", "a.B", ["", "a.Slf4jAuditLogger", "a.Log4jAuditLogger"], _AUDIT(notes="audit.enable"), PLAIN
    ),
]

TABLES = {
    "stores": STORES,
    "TLS modes": TLS_MODES,
    "logins": LOGINS,
    "Kerberos": KERBEROS,
    "quorum logins": QUORUM_LOGINS,
    "lacking": LACKING,
}
