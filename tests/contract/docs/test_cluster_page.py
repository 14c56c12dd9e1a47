"""The trial and the zones of docs/operate/cluster.md. tests/systems/interop/test_cluster_page.py runs its steps."""

import re

import pytest

from tests.support.bundles import PAGE, Operator
from znoded.command import main
from znoded.config import load_toml


def test_the_zones_are_usable(tmp_path):
    (with_zones,) = re.findall(r"```toml\n(.*?)```", PAGE, re.DOTALL)
    main(["init", str(tmp_path), "--hosts=zk1.example"])
    (tmp_path / "cluster.toml").write_text(f"operators = []\n{with_zones}")
    assert main(["init", str(tmp_path), "--update"]) == 0
    assert load_toml(str(tmp_path / "member-1/znoded.toml")).zone == "a"


@pytest.mark.tier("test", page="operate/cluster.md")
def test_a_trial_runs_in_place_and_takes_another_member_and_a_proxy(tmp_path):
    with Operator(tmp_path) as operator:
        audit = """sed -i '1a audit = {enabled = true, file = "audit.log"}' trial/*/znoded.toml\n"""
        assert "healthy" in operator.run(operator.block("init trial").replace("for n", audit + "for n"))
        printed = operator.run("znoded init trial --hosts 127.0.0.4 --proxies 127.0.0.5")
        add, serve, proxy = re.findall(r": (znoded .*)", printed)
        operator.run(f"{add}\n{serve} > trial/4.log 2>&1 &\n{proxy} > trial/5.log 2>&1 &")
        operator.run("until znoded members --profile trial/admin.toml | grep '^4.*voter  *voter'; do sleep 0.2; done")
        app = "--timeout 60 --tls-ca trial/ca.crt --tls-cert trial/app.crt --tls-key trial/app.key"
        operator.run(f"znoded create /hello world --hosts 127.0.0.1:2281 {app}")
        assert operator.run(f"znoded get /hello --hosts 127.0.0.5:2281 {app}").strip() == "world"
        operator.run(f"! znoded backup refused.backup --hosts 127.0.0.1:2281 {app}")
        operator.run("znoded backup first.backup --profile trial/admin.toml")
    audited = (tmp_path / "trial/member-1/audit.log").read_text()
    assert re.search(r"user=127\.0\.0\.1,CN=app\t.*operation=create\tznode=/hello\t.*result=success", audited)
    logs = "".join(path.read_text() for path in tmp_path.glob("trial/*.log"))
    assert "Traceback" not in logs
    assert not re.findall(".*(?:laxer|peer connection .* refused:|seems to speak).*", logs)
