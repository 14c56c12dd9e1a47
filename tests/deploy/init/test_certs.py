"""`znoded certs`."""

import ssl
import stat

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

from znoded.command import main
from znoded.deploy.init.pki import Pki


def shake_hands(directory, server, client, host):
    """A handshake in memory with strict verification on both sides. Returns the client's subject."""
    ends, to_server, to_client = [], ssl.MemoryBIO(), ssl.MemoryBIO()
    for name, protocol in ((client, ssl.PROTOCOL_TLS_CLIENT), (server, ssl.PROTOCOL_TLS_SERVER)):
        context = ssl.SSLContext(protocol)
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.load_verify_locations(directory / "ca.crt")
        context.load_cert_chain(directory / f"{name}.crt", directory / f"{name}.key")
        ends.append(context)
    dialler = ends[0].wrap_bio(to_client, to_server, server_hostname=host)
    acceptor = ends[1].wrap_bio(to_server, to_client, server_side=True)
    for end in (dialler, acceptor):
        with pytest.raises(ssl.SSLWantReadError):
            end.do_handshake()
    dialler.do_handshake()
    acceptor.do_handshake()
    return acceptor.getpeercert()["subject"][0][0][1]


def test_members_and_clients_trust_each_other(tmp_path):
    assert main(["certs", str(tmp_path), "--hosts", "zk1.example.org+10.0.0.1, [::1],localhost"]) == 0
    assert shake_hands(tmp_path, "member-1", "member-2", "zk1.example.org") == "member-2"
    assert shake_hands(tmp_path, "member-1", "admin", "10.0.0.1") == "admin"
    assert shake_hands(tmp_path, "member-2", "client", "::1") == "client"
    assert shake_hands(tmp_path, "member-3", "client", "127.0.0.1") == "client"
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(tmp_path, "member-1", "client", "localhost")
    assert {stat.S_IMODE(key.stat().st_mode) for key in tmp_path.glob("*.key")} == {0o600}


def test_a_second_run_adds_and_never_replaces(tmp_path, capsys):
    main(["certs", str(tmp_path), "--hosts", "a"])
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    assert main(["certs", str(tmp_path), "--hosts", "a,b", "--clients", "billing"]) == 0
    assert shake_hands(tmp_path, "member-1", "billing", "a") == "billing"
    assert main(["certs", str(tmp_path), "--hosts", "c"]) == 1
    assert "member-1.crt is for other hosts" in capsys.readouterr().err
    assert before == {path: path.read_bytes() for path in before}


@pytest.mark.parametrize(
    "arguments",
    [
        ["--hosts", "a:2888"],
        ["--hosts", "a,,b"],
        ["--hosts", "1.2.3"],
        ["--hosts=a", "--clients=../x"],
        ["--hosts=a", "--clients=ca"],
    ],
)
def test_a_bad_name_makes_nothing(tmp_path, arguments):
    assert main(["certs", str(tmp_path / "certs"), *arguments]) == 2
    assert not (tmp_path / "certs").exists()


def test_a_client_or_proxy_is_added_by_name_alone_but_only_beside_a_ca(tmp_path):
    assert main(["certs", str(tmp_path), "--clients", "billing"]) == 2
    main(["certs", str(tmp_path), "--hosts", "a"])
    assert main(["certs", str(tmp_path), "--clients", "a"]) == 1
    assert main(["certs", str(tmp_path), "--clients", "billing", "--proxies", "p"]) == 0
    assert shake_hands(tmp_path, "proxy-1", "billing", "p") == "billing"


def test_an_expired_certificate_is_renewed_with_its_key_and_its_store(tmp_path, capsys):
    main(["certs", str(tmp_path), "--hosts", "a", "--pkcs12"])
    Pki(tmp_path).renew("admin", -0.01)
    assert main(["certs", str(tmp_path), "--hosts", "a"]) == 1
    assert "has expired; renew it" in capsys.readouterr().err
    (tmp_path / "client.key").unlink()  # its application has it
    for named, changed in (["--clients=admin"], set()), ([], {"member-1.crt", "client.crt"}):
        before = {path: path.read_bytes() for path in tmp_path.iterdir()}
        assert main(["certs", str(tmp_path), "--renew", *named]) == 0
        assert {path.name for path in before if path.read_bytes() != before[path]} == {
            "admin.crt",
            "admin.p12",
            *changed,
        }
    assert "client.p12 keeps the old certificate" in capsys.readouterr().err
    assert shake_hands(tmp_path, "member-1", "admin", "a") == "admin"
    store = pkcs12.load_pkcs12((tmp_path / "admin.p12").read_bytes(), (tmp_path / "admin.password").read_bytes())
    assert store.cert.certificate.public_bytes(Encoding.PEM) == (tmp_path / "admin.crt").read_bytes()


def test_a_step_of_a_new_ca_is_refused_out_of_order(tmp_path):
    main(["certs", str(tmp_path), "--hosts", "a"])
    for early, due in ("sign", "trust"), ("finish", "sign"), ("trust", "finish"):
        before = {each: each.read_bytes() for each in tmp_path.iterdir()}
        assert main(["certs", str(tmp_path), "--new-ca", early]) == 1
        assert {each: each.read_bytes() for each in tmp_path.iterdir()} == before
        assert [main(["certs", str(tmp_path), "--new-ca", due]) for _ in range(2)] == [0, 0]
        assert shake_hands(tmp_path, "member-1", "client", "a") == "client"
        assert (tmp_path / "ca.crt").read_text().count("BEGIN") == (1 if due == "finish" else 2)


@pytest.mark.parametrize(
    ("name", "replacement", "options"),
    [
        ("ca.key", None, "--renew"),
        ("ca.key", "admin.key", "--renew"),
        ("ca.key", "ca.crt", "--renew"),
        ("client.crt", None, "--clients=client"),
        ("client.password", "ca.crt", "--clients=client --pkcs12"),
    ],
)
def test_a_missing_or_wrong_file_is_named_and_nothing_is_replaced(tmp_path, capsys, name, replacement, options):
    main(["certs", str(tmp_path), "--hosts", "a"])
    (tmp_path / name).unlink(missing_ok=True)
    if replacement:
        (tmp_path / name).write_bytes((tmp_path / replacement).read_bytes())
    before = {each: each.read_bytes() for each in tmp_path.iterdir()}
    assert (main(["certs", str(tmp_path), *options.split()]), name in capsys.readouterr().err) == (1, True)
    assert {each: each.read_bytes() for each in before} == before
