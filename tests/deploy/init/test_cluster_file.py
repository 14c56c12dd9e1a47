"""What `cluster.toml` may say, and how commands add to its text."""

import tomllib

import click
import pytest

from tests.config.messages import mentions
from znoded.deploy.init.cluster_directory import read_cluster
from znoded.deploy.init.cluster_file import Server, parse_cluster, with_added

OPERATORS, MEMBER = 'operators = ["ops"]\n', 'members.3.host = "a"\n'


def test_servers_are_in_the_order_of_their_kinds_and_numbers():
    members = {
        "254": {"host": "A.+[FD00::0:1]", "role": "learner"},
        "0": {"host": "fd00::2"},
        "30": {"host": "c", "peer": "d:7"},
    }
    cluster = parse_cluster(
        {"proxies": {"0": {"host": "p", "zone": "z"}}, "members": members, "operators": [], "clients": ["y", "x"]}
    )
    assert list(cluster.servers.items()) == [
        ("member-0", Server("member", 0, ["fd00::2"], {})),
        ("member-30", Server("member", 30, ["c"], {"peer": "d:7"})),
        ("member-254", Server("member", 254, ["a", "fd00::1"], {"role": "learner"})),
        ("proxy-0", Server("proxy", 0, ["p"], {"zone": "z"})),
    ]
    assert list(cluster.entries.items()) == [
        (0, {"peer": "[fd00::2]:2888"}),
        (30, {"peer": "d:7"}),
        (254, {"peer": "a:2888", "role": "learner"}),
    ]
    assert (cluster.operators, cluster.clients) == ([], ["y", "x"])


FAULTS = {
    MEMBER: "operators",
    OPERATORS: "members",
    f"{OPERATORS}members = {{}}": "[members]",
    f'{MEMBER}operators = ["ops", "Cluster"]': "cluster.toml",
    f'{OPERATORS}members = {{1.host = "localhost", 2.host = "127.0.0.1"}}': "127.0.0.1 127.0.0.2",
} | {
    OPERATORS + MEMBER + line: named
    for line, named in {
        "client = []": "client clients",
        'clients = "app"': "clients",
        'clients = ["app", 7]': "clients",
        'clients = ["app", "../x"]': "../x",
        'proxies = ["p"]': "proxies",
        **{f'members.{number}.host = "b"': f"members.{number} 254" for number in ("255", "04", "b")},
        'members.4 = "b"': "members.4 4",
        "members.4.host = 7": "members.4 4",
        'members.4.host = "0.0.0.0"': "0.0.0.0",
        'members.4.host = "b-"': "b-",
        'members.4.host = "127.0.0.4"': "127.0.0.4",
        'proxies.4.host = "A+p"': "a",
        'proxies.4 = {host = "p", priority = 7}': "proxies.4 host zone",
        'proxies.4 = {host = "p", zone = "a b"}': "proxies.4.zone",
        'members.3.zome = "x"\nmembers.3.priority = 256': "members.3.zome members.3.priority",
        "settings = 7": "settings",
        "settings.members = 7": "settings.members",
        'settings.member-3.unset = "api"': "settings.member-3 unset",
        "settings.proxy-3 = {}": "[settings.proxy-3]",
        "settings.member = 3": "[members]",
        'settings.members.cluster.members.3.zone = "x"': "[members]",
        "settings.cluster = 7": "member-3 cluster",
        "settings.tick = 7": "member-3 tick tick_ms",
        'proxies.4.host = "p"\nsettings.proxies.tick_ms = 0': "proxy-4 tick_ms",
        'settings.auth.superusers = "x"': "member-3 auth.superusers",
        'settings.unset = ["api", "ap"]': "ap member-3",
        'proxies.4.host = "p"\nsettings.proxies.unset = ["backup"]': "backup proxy-4",
        "[settings]\nadmin.edit = true\n[settings.admin]": "admin.KEY",
        "[settings.admin]\nedit = 7": "admin.edit",
        "[settings.admin]\nedit": "4",
    }.items()
}


def test_a_fault_is_named_with_the_file(quick_path):
    for text, named in FAULTS.items():
        (quick_path / "cluster.toml").write_text(text + "\n")
        with pytest.raises(click.ClickException) as caught:
            read_cluster(quick_path)
        assert mentions(caught.value.message, f"{quick_path}/cluster.toml {named}"), text
        assert ("admin.KEY" in caught.value.message) == (named == "admin.KEY")


def test_a_setting_may_name_a_file_that_only_the_servers_have(quick_path):
    cluster = read_cluster(quick_path, f'{OPERATORS}{MEMBER}settings.cluster.secret_file = "secret"')
    assert cluster.settings == {"": {"cluster": {"secret_file": "secret"}}}
    with pytest.raises(click.ClickException, match=r"cluster\.toml"):
        read_cluster(quick_path)


def test_added_lines_leave_comments_and_list_no_name_twice():
    servers = Server("member", 5, ["b", "10.0.0.5"], {"zone": "z"}), Server("proxy", 3, ["p"], {})
    text = with_added(
        OPERATORS + '[members]\n3 = {host = "a"}  # old',
        servers,
        clients=["ops", "app", "app"],
        operators=["app", "new"],
    )
    assert "# old\n" in text
    assert tomllib.loads(text) == {
        "operators": ["ops", "new"],
        "clients": ["app"],
        "members": {"3": {"host": "a"}, "5": {"host": "b+10.0.0.5", "zone": "z"}},
        "proxies": {"3": {"host": "p"}},
    }
