"""`znoded certs --revoke`, and what the installer does with the list."""

import shutil
import subprocess

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from tests.support.bundles import Operator
from tests.support.pki import Pki as OtherCa
from znoded.command import main
from znoded.common.platforms import lock_file
from znoded.deploy.init.pki import Pki
from znoded.net.tls.revocation import read_lists

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def directory(tmp_path):
    main(["init", str(tmp_path / "c"), "--hosts=a+both,b+both", "--proxies=p"])
    return tmp_path / "c"


def certs(directory, arguments):
    return main(["certs", str(directory), *arguments.split()])


def certificate(directory, name):
    return x509.load_pem_x509_certificate(Pki(directory).path(name).read_bytes())


def revokes(folder, shown):
    return any(each.issuer == shown.issuer and each.revokes(shown) for each in read_lists(f"{folder}/ca.crl"))


@pytest.mark.parametrize("name", ["admin", "member-2", "proxy-1", "prometheus"])
def test_a_key_stays_revoked_through_renewals_and_its_name_gets_a_new_one(directory, capsys, name):
    first = certificate(directory, name)
    for arguments in "--renew", f"--revoke {name}", f"--revoke {name}", "--renew":
        capsys.readouterr()
        assert certs(directory, arguments) == 0
    (written,) = read_lists(f"{directory}/ca.crl")
    assert written.serials == {certificate(directory, name).serial_number}
    assert written.parsed.next_update_utc >= Pki(directory).expiry("ca")
    assert main(capsys.readouterr().out.partition("for a new one: znoded ")[2].splitlines()[0].split()) == 0
    new = certificate(directory, name)
    assert (new.issuer, new.subject) == (first.issuer, first.subject)
    assert main(["init", str(directory), "--hosts=later"]) == 0
    for folder in directory, *directory.glob("*/"):
        assert (revokes(folder, first), revokes(folder, new)) == (True, False)


def test_without_bundles_it_says_not_to_overwrite_the_list_of_another_ca(tmp_path, capsys):
    assert certs(tmp_path, "--hosts a --clients app") == certs(tmp_path, "--revoke app") == 0
    assert capsys.readouterr().out.endswith("of another CA, append this one to it instead.\nNone needs a restart.\n")


def test_a_bad_name_or_a_second_command_revokes_nothing(directory):
    for arguments in "app,nobody", "ca", "both", ",", "app --renew":
        assert certs(directory, f"--revoke {arguments}") != 0
    with (directory / "ca.crt").open() as held:
        lock_file(held.fileno())
        assert certs(directory, "--revoke app") == 1
    assert not list(directory.rglob("*.crl"))


def test_any_next_command_completes_an_interrupted_one(directory):
    leaked, copy = certificate(directory, "app"), directory / "member-2/ca.crl"
    certs(directory, "--revoke a")
    older = copy.read_bytes()
    certs(directory, "--revoke admin,b --revoke app")
    copy.write_bytes(older)
    assert certs(directory, "--clients app") == 0
    assert revokes(copy.parent, leaked)


def test_a_damaged_list_is_not_overwritten_and_a_lost_one_comes_back(directory):
    certs(directory, "--revoke app")
    (directory / "ca.crl").write_text("")
    assert certs(directory, "--revoke admin") == 1
    (directory / "ca.crl").unlink()
    assert certs(directory, "--revoke admin") == 0
    assert revokes(directory, certificate(directory, "app"))


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
def test_a_list_of_openssl_is_continued_and_openssl_reads_the_result(directory):
    def openssl(arguments):
        return subprocess.run(["openssl", *arguments.split()], cwd=directory, capture_output=True).returncode

    (directory / "index").touch()
    (directory / "cnf").write_text("[c]\ndatabase=index\ndefault_md=sha256\ncertificate=ca.crt\nprivate_key=ca.key\n")
    for arguments in "-revoke admin.crt -crl_reason keyCompromise", "-gencrl -crldays 1 -out ca.crl":
        assert openssl(f"ca -config cnf -name c {arguments}") == 0
    certs(directory, "--revoke app,prometheus")
    verify = "verify -x509_strict -crl_check -CAfile ca.crt -CRLfile ca.crl {}.crt"
    assert [openssl(verify.format(name)) for name in ("admin", "app", "member-1/member-1")] == [2, 2, 0]


@pytest.mark.tier("servers")
def test_the_installer_loses_no_revocation(directory, tmp_path):
    install = "tar -c member-1 | ssh a 'touch journal && tar -x && sudo sh member-1/install.sh'"
    etc, other = tmp_path / "machines/a/etc/znoded", OtherCa(tmp_path, "other")
    with Operator(tmp_path) as operator:
        certs(directory, "--revoke admin")
        shutil.copytree(directory, tmp_path / "older")
        certs(directory, "--revoke app")
        assert "lacks" not in operator.run(install, "older") + operator.run(install, "c")
        assert "this bundle lacks" in operator.run(install, "older")
        assert revokes(etc, certificate(directory, "app"))
        operator.run(install, "c")
        assert (etc / "ca.crl").read_bytes() == (directory / "ca.crl").read_bytes()
        other.revoke(theirs := other.issue("theirs"), encoding=Encoding.DER)
        shutil.copy(other.crl, etc / "ca.crl")
        operator.run(install, "c")
        assert revokes(etc, theirs.certificate)
        assert revokes(etc, certificate(directory, "app"))
        for damaged in other.crl.read_bytes()[:99], (directory / "ca.crl").read_bytes().replace(b"\nMII", b"\n"):
            (etc / "ca.crl").write_bytes(damaged)
            operator.run(install, "c")
            assert revokes(etc, certificate(directory, "app"))
