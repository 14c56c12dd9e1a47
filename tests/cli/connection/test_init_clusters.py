"""Commands on a server of `znoded init`, and with stale files of its operator."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509 import load_pem_x509_certificate

from tests.support.trial_machine import trial_machine
from znoded.common.certificates import Pair, certificate_pem, issue, key_pem

pytestmark = pytest.mark.tier("servers")


@pytest.fixture
def run(tmp_path):
    with trial_machine(tmp_path) as machine:
        yield machine.run


def test_the_installed_server_is_the_default_unless_another_answers(run):
    run("znoded init . --hosts 127.0.0.2+shared.example --proxies 127.0.0.9 && ln -s $PWD/member-1 etc/znoded")
    assert "systemctl status znoded" in run("znoded status", 1)
    run("start member-1; start proxy-1 proxy; soon znoded status")
    assert "healthy: proxy" in run("soon znoded status --profile proxy-1/znoded.toml")
    assert "superuser" in run("znoded members && znoded top --once && znoded backup last && znoded whoami")
    run("znoded create /x production --profile /etc/znoded/znoded.toml")
    for write in "rm /x", "acl /x world:anyone:r", "lock /x true":
        assert "give --profile /etc/znoded/znoded.toml" in run(f"! znoded {write}")
    assert "127.0.0.1:1: " in run("ZNODED_HOSTS=127.0.0.1:1 znoded get /x", 1)

    run("""mkdir plain; echo 'data_dir = "plain/data"' > plain/znoded.toml""")
    run("start plain; soon znoded create /x plain")
    assert "standalone" in run("znoded rm /x && znoded status")
    run("""stop plain; echo 'client.listen = ["127.0.0.1:2182"]' >> plain/znoded.toml; start plain""")
    assert "standalone" in run("soon znoded status --admin 127.0.0.1:8080 > /dev/null; znoded status")
    assert run("stop plain > /dev/null 2>&1; znoded get /x").strip() == "production"

    user = "chmod 0 member-1/znoded.toml; setpriv --bounding-set=-all --inh-caps=-all znoded"
    for command in "status", "members", "ls /":
        assert "use sudo or give --profile" in run(f"{user} {command}", 1)
    run(f"{user} backup --verify last")


def test_a_former_member_blames_the_profile_and_a_dead_server_does_not(run):
    run("znoded init . --hosts 127.0.0.1,127.0.0.2,127.0.0.3,127.0.0.4 --proxies 127.0.0.9")
    run("export ZNODED_PROFILE=admin.toml; for n in 1 2 3 4; do start member-$n; done; soon znoded status")
    assert "out of date" not in run("znoded status")
    run("sed 's/4:2281/&,127.0.0.9:2281/' admin.toml > proxy.toml; sed '1d; s/0.9:/0.8:/' proxy.toml > own.toml")
    assert "degraded" in run("znoded status --profile proxy.toml", 1)
    assert "if a server was removed or replaced, own.toml" in run("znoded status --profile own.toml", 1)
    run("sed 's/4:2281/4:2282/' admin.toml > closed.toml; znoded status --profile closed.toml", 1)

    run("znoded members remove 4 && soon sh -c 'znoded status 2>&1 | grep out.of.date'")

    def status(options, is_silent):  # on a busy machine, the removed member may answer after the command's short wait
        command = f"znoded status {options}"
        return run(command, 1) if is_silent else run(f"soon sh -c '{command} > status.out 2>&1' && cat status.out")

    for step in "true", "stop member-4", "sed -i s/127.0.0.4/gone.example/ admin.toml":
        run(step)
        assert "admin.toml is out of date" in status("--strict", step != "true")
        warning, headline, *_ = status("", step != "true").splitlines()
        assert (warning.partition(":")[0], headline.partition(":")[0]) == ("admin.toml is out of date", "healthy")
        run("znoded members --json")
        run("znoded status --hosts 127.0.0.4:2281", 1)
    output = run("stop member-3; soon sh -c '! znoded status' > /dev/null; znoded status", 1)
    assert ("degraded" in output, "127.0.0.3:2281 is not a member" in output) == (True, False)


def test_stale_certificates_and_ids_are_named(run, tmp_path):
    run("znoded init . --hosts 127.0.0.1 && znoded init old --hosts 127.0.0.1 && znoded certs . --revoke app")
    ca = load_pem_x509_certificate((tmp_path / "ca.crt").read_bytes())
    ca_key, now = load_pem_private_key((tmp_path / "ca.key").read_bytes(), None), datetime.now(UTC)
    certificate, key = issue("admin", Pair(ca, ca_key), since=now - timedelta(2), until=now - timedelta(1))
    (tmp_path / "expired.crt").write_bytes(certificate_pem(certificate))
    (tmp_path / "expired.key").write_bytes(key_pem(key))
    run("start member-1; soon znoded status --profile admin.toml")
    causes = {f"s,admin,{each},": f"{tmp_path}/{each}.crt is out of date" for each in ("expired", "app", "old/admin")}
    causes["s,ca.crt,old/&,"] = f"{tmp_path}/old/ca.crt lacks the server's CA"
    causes[f'$a cluster_id = "{"0" * 32}"'] = "cluster_id in stale.toml is out of date"
    for edit, cause in causes.items():
        for command in "status", "members", "ls /":
            output = run(f"sed '{edit}' admin.toml > stale.toml; znoded {command} --profile stale.toml", 1)
            assert (cause in output, "unavailable" in output) == (True, False), output
