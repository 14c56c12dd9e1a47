"""`verify` beside a real ZooKeeper whose JVM flags are in no file."""

from __future__ import annotations

import pytest

from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from tests.systems.interop.migration.ensemble import SETTINGS, Ensemble
from znoded.command import main
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("interop")


LOGIN = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest"
STRICT = f"{LOGIN} -Djute.maxbuffer=50000 -Dzookeeper.ssl.clientAuth=none"
LAX = "-Djute.maxbuffer=2000000 -Dzookeeper.4lw.commands.whitelist=cons"


@pytest.mark.parametrize(
    ("flags", "client_auth", "texts"),
    [
        (
            STRICT,
            "need",
            ["{}, old server 11) was seen to require a login", "refuses requests", "not to require a cert"],
        ),
        (LAX, "want", ["takes requests above", "seen to require a certificate", "answers cons", "refuses ruok"]),
    ],
)
def test_what_only_one_side_refuses_is_found(parts, tmp_path, capsys, flags, client_auth, texts):
    made, store, secure = make_certificates(tmp_path), tmp_path / "store.pem", free_port()
    store.write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
    with Ensemble(parts, tmp_path, size=1, flags=flags.split()) as ensemble:
        if ensemble.is_3_4:
            pytest.skip("3.4 has no TLS and no ensemble of one")
        (old,) = ensemble.servers
        old.zoo_cfg.write_text(
            f"{SETTINGS.replace('4lw', '#')}dataDir={old.data_dir}\nstandaloneEnabled=false\n{old.line};{old.address}\n"
            f"secureClientPort={secure}\nsecureClientPortAddress=127.0.0.1\n"
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n"
            f"ssl.keyStore.location={store}\nssl.trustStore.location={made.ca_certificate}\nssl.trustStore.type=PEM\n"
        )
        old.launch(ensemble.command)
        ensemble.wait_until_all_serve()
        toml = (
            f'[words]\nallow = ["srvr", "ruok"]\n[migrate]\nzoo_cfg = "{old.zoo_cfg}"\n'
            f'[client.tls]\nlisten = ["tcp:{free_port()}:interface=127.0.0.1"]\ncertificate = "{store}"\n'
            f'client_ca = "{made.ca_certificate}"\nclient_auth = "{client_auth}"\n'
        )
        with ServerProcess(tmp_path, toml) as member:

            def is_found():
                status = main(["migrate", "verify", "--admin", f"127.0.0.1:{member.admin_port}"])
                output = "".join(capsys.readouterr())
                return status == 1 and all(text.format(secure) in output for text in texts)

            wait_until(is_found, "a verification with every difference")
