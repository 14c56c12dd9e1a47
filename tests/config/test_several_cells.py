"""The cells of a proxy's file, and the listeners that its routes need."""

import pytest
from twisted.python.systemd import ListenFDs

from tests.config.messages import check_problems
from znoded.config import parse
from znoded.config.several_cells import cell_config, default_cell

pytestmark = pytest.mark.usefixtures("workdir")
ONE = {"proxy.cells.east.upstream": ["e:1", "e:1"]}
TWO = ONE | {"proxy.cells.west.upstream": ["w:1"], "proxy.default_cell": "west"}
OWN = {"certificate": "own.pem"}
ASKING = OWN | {"client_ca": "ca.pem", "client_auth": "want"}


def routes(*conditions):
    return TWO | {"proxy.routes": [{"cell": "east", **each} for each in conditions]}


def test_each_cell_gets_the_configuration_of_a_proxy_for_it_alone():
    shared = {"proxy.secret_file": "secret", "cluster.tls": OWN | {"ca": "ca.pem"}, "cluster.heartbeat_ms": 70}
    own = {"upstream": ["w:1"], "secret_file": "other-secret", "listen": ":71"}
    tls = {"certificate": "peer.pem", "ca": "peer-ca.pem"}
    config = parse({}, routes({"port": 2181}) | shared | {"proxy.cells.west": own | {"tls": tls}})
    east, west = cell_config(config, "east"), cell_config(config, "west")
    assert east == parse({}, shared | {"proxy.upstream": ["e:1", "e:1"]})
    assert west == parse({}, shared | {"proxy": own, "cluster.tls": tls})
    assert config.all_tls_tables == [east.cluster.tls, west.cluster.tls]
    assert (default_cell(config), default_cell(parse({}, ONE))) == ("west", "east")


def test_cells():
    def more(count):
        return TWO | {f"proxy.cells.c{n}.upstream": [f"c{n}:1"] for n in range(count)}

    check_problems(
        [
            (more(62),),
            (more(63), "proxy.cells: 65 64"),
            ({"proxy.cells": 7}, "proxy.cells"),
            ({f"proxy.cells.{'a' * 63}.upstream": ["a:1"]},),
            *(
                ({f"proxy.cells.{name}.upstream": ["a:1"]}, f"proxy.cells.{name}: {name} 63")
                for name in ("a" * 64, "-a")
            ),
            (TWO | {"proxy.cells.west.upstream": ["w:1", "E:1"]}, "proxy.cells.west.upstream: E:1 east"),
            (
                TWO | {"proxy.cells.west.tls": {"certificate": "ca.pem", "ca": "ca.pem"}},
                "proxy.cells.west.tls.certificate",
            ),
            ({"proxy.routes": [{}]}, "proxy.routes"),
            *((TWO | {"proxy.routes": each}, "proxy.routes: [[proxy.routes]]") for each in (7, [{}, 7])),
        ]
    )


def test_a_route_has_a_port_of_the_proxy_and_one_target_and_is_not_hidden():
    name, subject, port = {"server_name": "a.b"}, {"certificate": "CN=a"}, {"port": 71}
    listeners = {"api.listen": ":71", "api.tls": ASKING, "client.listen": [":72", "unix:a"]}
    rows = [
        (routes({"port": 8080} | name), "proxy.routes[0].port: 8080 71 72"),
        (routes(port, {"port": 0}), "proxy.routes[1].port"),
        (routes(port | name, port | subject, port, name, subject, {"port": 72}),),
        (routes(subject, name, port | {"server_name": "A.B"}), "proxy.routes[2]: proxy.routes[1]"),
        (routes(subject, subject), "proxy.routes[1]: proxy.routes[0]"),
        (routes({}, port), "proxy.routes[0]"),
        (routes({"server_name": "{tenant}.b"}, {"certificate": "O={tenant}"}), "proxy.routes[0]", "proxy.routes[1]"),
        (TWO | {"proxy.routes": [port, name | {"tenant": "a"}]}, "proxy.routes[0]"),
    ]
    check_problems((listeners | keys, *expected) for keys, *expected in rows)


def test_a_socket_from_systemd_may_have_any_port(monkeypatch):
    monkeypatch.setattr(ListenFDs, "inheritedDescriptors", lambda _: [3])
    listener = {"api.listen": "systemd:domain=INET:index=0", "api.tls": OWN}
    check_problems([(routes({"port": 71, "server_name": "a.b"}) | listener,)])


def test_a_server_name_needs_a_port_with_tls_and_a_subject_one_with_certificates(ssl_endpoint):
    secure_port, unified = {"listen": [":2281"]}, {"listen": [], "port_unification": True}
    for listeners, with_tls, with_certificates in [
        ({}, [], []),
        ({"client.tls": OWN | secure_port}, [2281], []),
        ({"client.tls": ASKING | secure_port, "api.tls": OWN}, [2281, 2380], [2281]),
        ({"client.tls": OWN | unified, "api.tls": ASKING}, [2181, 2380], [2380]),
        ({"client.tls": ASKING | unified}, [2181], [2181]),
        ({"client.listen": [":2181", ssl_endpoint]}, [2443], []),
    ]:
        for port in {2181, 2380, *with_tls, None}:
            route = {"server_name": "a.b", "certificate": "CN=a"} | ({"port": port} if port else {})
            expected = [
                f"proxy.routes[0].{key}: {port or ''}"
                for key, ports in (("server_name", with_tls), ("certificate", with_certificates))
                if not (port in ports if port else ports)
            ]
            check_problems([(routes(route) | listeners | {"api.listen": ":2380"}, *expected)])
