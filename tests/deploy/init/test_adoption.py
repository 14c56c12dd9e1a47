"""The `cluster.toml` that is derived from bundles without one."""

import tomllib
from pathlib import Path

import click
import pytest

from tests.config.messages import mentions
from tests.deploy.init.directory import edit
from znoded.deploy.init.adoption import derive_cluster_file, listed_servers, read_configs
from znoded.deploy.init.pki import Pki, write_file

PKI = Pki(Path())
FIRST, SECOND, PROXY = (f"{name}/znoded.toml" for name in ("member-1", "member-2", "proxy-1"))
UNEDITED = {
    "operators": ["admin"],
    "clients": ["app"],
    "members": {"1": {"host": "a+10.0.0.1"}, "2": {"host": "b"}},
    "proxies": {"1": {"host": "p"}},
    "settings": {},
}


@pytest.fixture(autouse=True)
def without_settings(in_cluster_directory):
    for name in FIRST, SECOND, PROXY:
        edit(name, "edit = true", "")


def description():
    return tomllib.loads(derive_cluster_file(PKI))


def test_unedited_bundles_need_no_settings(capsys):
    assert (description(), capsys.readouterr().err) == (UNEDITED, "")


def test_an_edit_is_a_setting_of_its_server_or_of_all_members_if_they_agree():
    edit(FIRST, "[backup]", "tick_ms = 70\n[backup]\nkeep = 3")
    edit(SECOND, "[backup]", "tick_ms = 70\n[backup]\nkeep = 4")
    edit(SECOND, 'require = ["x509"]', 'sasl_users."j.doe" = "secret"')
    edit(PROXY, 'zone = ""', 'zone = "z"')
    edit(PROXY, "b:2888", "other-proxy:2889")
    assert description() == UNEDITED | {
        "proxies": {"1": {"host": "p", "zone": "z"}},
        "settings": {
            "members": {"tick_ms": 70},
            "member-1": {"backup": {"keep": 3}},
            "member-2": {"backup": {"keep": 4}, "auth": {"sasl_users": {"j.doe": "secret"}}, "unset": ["auth.require"]},
            "proxy-1": {"proxy": {"upstream": ["a:2888", "other-proxy:2889"]}},
        },
    }


def test_an_operator_has_a_valid_certificate_and_is_a_superuser_on_every_member():
    for name in "abel", "revoked":
        PKI.add(name, [], 30)
    PKI.revoke(["revoked"])
    edit(FIRST, '"x509:CN=admin"', '"x509:CN=admin", "x509:CN=abel"')
    edit(SECOND, '"x509:CN=admin"', '"x509:CN=app", "x509:CN=admin", "x509:CN=abel"')
    settings = {"member-2": {"auth": {"superusers": ["x509:CN=app"]}}}
    assert description() == UNEDITED | {"operators": ["admin", "abel"], "settings": settings}


def test_lists_of_members_that_differ_are_merged_with_a_warning(capsys):
    edit(FIRST, '"b:2888" }', '"b:2888", zone = "stale" }')
    edit(SECOND, '"b:2888" }', '"b:2888" }\n3 = { peer = "c:2999", role = "learner" }')
    third = {"3": {"host": "c", "peer": "c:2999", "role": "learner"}}
    assert description() == UNEDITED | {"members": UNEDITED["members"] | third}
    (warning,) = capsys.readouterr().err.splitlines()
    assert mentions(warning, "member-1 1=a:2888 2=b:2888 cluster.toml 1=a:2888 2=b:2888 3=c:2999")


def test_a_member_knows_its_own_line_best_and_has_left_if_a_list_skips_it():
    for own, numbers in {3: (1, 3, 4, 5), 5: (1, 3, 5, 10), 10: (1, 3, 4, 5, 10, 11)}.items():
        lines = "".join(f'cluster.members.{n}.peer = "{n}-by-{own}:2888"\n' for n in numbers)
        write_file(Path(f"old/member-{own}/znoded.toml"), lines.encode())
    write_file(Path("old/proxy-9/znoded.toml"), b"# It has no certificate.")
    PKI.add("member-3", ["*.example", "alias"], 30)
    servers = listed_servers(PKI, read_configs(sorted(Path("old").iterdir())))
    assert [(each.number, *each.names) for each in servers] == [
        (1, "1-by-3", "a", "10.0.0.1"),
        (3, "3-by-3", "alias"),
        (5, "5-by-5"),
        (10, "10-by-10"),
        (11, "11-by-10"),
    ]


def test_a_bundle_that_cannot_be_adopted_is_named():
    for text, named in [
        *(
            (text, SECOND)
            for text in (
                "[",
                "",
                "cluster.members = 7",
                "cluster.members.2 = 7",
                "[cluster.members]",
                "[cluster.members.2]",
            )
        ),
        ('cluster.members.2.peer = "0.0.0.0:2888"', "0.0.0.0"),
    ]:
        Path(SECOND).write_text(text)
        with pytest.raises(click.ClickException, match=named):
            derive_cluster_file(PKI)
