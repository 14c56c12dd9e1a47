"""What a configuration may say, and what is answered to one that says something else."""

from __future__ import annotations

import dataclasses
import inspect
import re
import tomllib
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.config.files import written
from tests.config.loading import problems
from znoded.config import Config, ConfigError, Limits, load_toml, parse
from znoded.config.schema import ClusterConfig
from znoded.config.toml_writing import to_toml
from znoded.config.values import read_secret

ROOT = Path(__file__).parents[2]
MEMBER = {"peer": "127.0.0.1:2888", "client": "127.0.0.1:2181"}


@pytest.fixture
def toml_file(tmp_path: Path) -> Path:
    return tmp_path / "member.toml"


def test_nothing_said_is_one_member_on_2181_with_its_admin_on_loopback() -> None:
    config = parse({})
    assert config.member == 1
    assert config.data_dir == str(Path("znoded-data").absolute())
    assert config.client.listen == ("tcp:2181:interface=localhost",)
    assert config.client.tls is None
    assert config.admin.listen == "tcp:8080:interface=127.0.0.1"
    assert config.limits == Limits()


def test_the_example_of_the_documentation_is_usable(toml_file: Path, pem_files: dict[str, str]) -> None:
    example = re.search(r"```toml\n(.*?)```", (ROOT / "docs/reference/configuration.md").read_text(), re.DOTALL)
    assert example
    text = example[1]
    for name, path in pem_files.items():
        text = re.sub(f"(?m)^{name} = .*$", f'{name} = "{path}"', text)
    toml_file.write_text(text)
    config = load_toml(str(toml_file))
    assert config.client.tls is not None
    assert config.client.tls.client_ca == pem_files["client_ca"]
    assert config.auth.sasl_users == {"jaasuser": "jaas_password"}


@pytest.mark.parametrize("path", sorted((ROOT / "conf").rglob("*.toml")), ids=lambda path: path.name)
def test_the_configurations_we_ship_are_usable(path: Path) -> None:
    load_toml(str(path))


def test_session_timeouts_lie_between_two_and_twenty_ticks() -> None:
    config = parse({"tick_ms": 200})
    assert (config.session_timeout_min_ms, config.session_timeout_max_ms) == (400, 4000)


def test_session_timeouts_can_be_set_apart_from_the_tick() -> None:
    config = parse({"limits": {"session_timeout_min_ms": 100, "session_timeout_max_ms": 90_000}})
    assert (config.session_timeout_min_ms, config.session_timeout_max_ms) == (100, 90_000)


def test_an_unknown_key_is_refused_with_the_one_that_was_meant() -> None:
    message = "unknown key; did you mean frame_bytes?"
    assert problems({"limits": {"frame_byte": 1}}) == {"limits.frame_byte": message}


def test_an_unknown_key_unlike_any_other_is_refused_with_the_list() -> None:
    assert "the keys are sweep_interval_ms, ttl_nodes" in problems({"tree": {"xyzzy": 1}})["tree.xyzzy"]


def test_everything_wrong_is_said_at_once() -> None:
    found = problems({"tick_ms": "soon", "client": {"reads": "fast"}, "words": {"allow": ["rouk"]}, "colour": "blue"})
    assert set(found) == {"tick_ms", "client.reads", "words.allow[0]", "colour"}


def test_a_message_names_the_key_the_value_and_what_would_be_right() -> None:
    with pytest.raises(ConfigError) as caught:
        parse({"tick_ms": "soon"}, source="member.toml")
    assert str(caught.value) == (
        "member.toml is not a usable configuration:\n"
        '  tick_ms: "soon" is invalid: it must be a whole number from 1 to 3600000, in ms'
    )


def members(count: int) -> dict[str, object]:
    """The table of a cell of voters on one machine."""
    addresses = {
        str(n): {"peer": f"127.0.0.1:{2887 + n}", "client": f"127.0.0.1:{2180 + n}"} for n in range(1, count + 1)
    }
    return {"cluster": {"members": addresses}}


def test_a_cell_of_several() -> None:
    config = parse({"member": 2, **members(3)})
    assert list(config.cluster.members) == [1, 2, 3]
    assert config.peer_listen == "tcp:2889:interface=127.0.0.1"
    assert (config.cluster.heartbeat_ms, config.cluster.election_ms) == (100, 1000)
    assert (config.cluster.secret_file, config.cluster.tls) == (None, None)


@pytest.mark.parametrize(
    ("peer", "endpoint"),
    [
        ("10.0.0.1:2888", "tcp:2888:interface=10.0.0.1"),
        ("[::1]:2888", r"tcp6:2888:interface=\:\:1"),
        ("host.example:2888", "tcp:2888"),
    ],
)
def test_a_member_listens_where_the_others_look_for_it(peer: str, endpoint: str) -> None:
    assert parse({"cluster": {"members": {"1": {"peer": peer}}}}).peer_listen == endpoint


def test_a_member_may_listen_elsewhere_than_the_others_look_for_it() -> None:
    table = {"cluster": {"members": {"1": MEMBER}, "listen": "tcp:3333"}}
    assert parse(table).peer_listen == "tcp:3333"


class TestSecretFile:
    @pytest.fixture
    def secret_file(self, tmp_path: Path) -> Path:
        path = tmp_path / "cell.secret"
        path.write_bytes(b"0123456789abcdef\n")
        path.chmod(0o600)
        return path

    def test_it_is_read_without_the_space_around_it(self, secret_file: Path) -> None:
        config = parse({"cluster": {"secret_file": str(secret_file)}})
        assert config.cluster.secret_file == str(secret_file)
        assert read_secret(str(secret_file)) == b"0123456789abcdef"

    @pytest.mark.parametrize("mode", [0o440, 0o640, 0o660])
    def test_its_group_may_use_it_as_with_fs_group(self, secret_file: Path, mode: int) -> None:
        secret_file.chmod(mode)
        assert read_secret(str(secret_file)) == b"0123456789abcdef"

    def test_a_kubernetes_volume_may_have_its_default_mode(self, secret_file: Path, tmp_path: Path) -> None:
        secret_file.chmod(0o644)
        (tmp_path / "..2026_01_01").mkdir()
        secret_file.rename(tmp_path / "..2026_01_01" / secret_file.name)
        (tmp_path / "..data").symlink_to("..2026_01_01")
        secret_file.symlink_to(f"..data/{secret_file.name}")
        assert read_secret(str(secret_file)) == b"0123456789abcdef"
        secret_file.chmod(0o646)
        with pytest.raises(ValueError, match="0646"):
            read_secret(str(secret_file))

    def test_so_may_a_docker_secret(self, secret_file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        secret_file.chmod(0o444)
        with monkeypatch.context() as patch:
            patch.setattr("os.path.realpath", lambda _: "/run/secrets/cell")
            assert read_secret(str(secret_file)) == b"0123456789abcdef"

    @pytest.mark.parametrize("mode", [0o644, 0o604, 0o602])
    def test_nobody_else_may_use_it(self, secret_file: Path, mode: int) -> None:
        secret_file.chmod(mode)
        found = problems({"cluster": {"secret_file": str(secret_file)}})["cluster.secret_file"]
        assert f"its mode is {mode:04o}: chmod 600 {secret_file}" in found

    @pytest.mark.parametrize("content", [b"", b"0123456789abcde\n", b"x" * 4097])
    def test_it_is_neither_short_nor_long(self, secret_file: Path, content: bytes) -> None:
        secret_file.write_bytes(content)
        found = problems({"cluster": {"secret_file": str(secret_file)}})["cluster.secret_file"]
        assert "must be a file with a secret of 16 to 4096 bytes" in found
        assert "xxx" not in found

    def test_one_that_is_not_there_is_named(self, tmp_path: Path) -> None:
        absent = str(tmp_path / "absent")
        assert f"({absent}: No such file" in problems({"cluster": {"secret_file": absent}})["cluster.secret_file"]


def test_the_command_line_wins_over_the_file(toml_file: Path) -> None:
    toml_file.write_text('[client]\nlisten = ["tcp:2181"]\nreads = "serializable"\n')
    config = load_toml(str(toml_file), {"client.listen": ["tcp:2281"], "admin.listen": ""})
    assert config.client.listen == ("tcp:2281",)
    assert config.client.reads == "serializable"
    assert config.admin.listen is None


def test_a_file_that_cannot_be_read_is_named(toml_file: Path) -> None:
    with pytest.raises(ConfigError, match=r"member\.toml .*\n.*cannot be read: No such file"):
        load_toml(str(toml_file))


@pytest.mark.parametrize("content", [b"tick_ms = ", b"\xff"])
def test_a_file_that_is_not_toml_is_refused(toml_file: Path, content: bytes) -> None:
    toml_file.write_bytes(content)
    with pytest.raises(ConfigError, match="is not TOML"):
        load_toml(str(toml_file))


def test_only_a_file_that_may_be_a_zoo_cfg_gets_the_advice_to_read_it_as_one(workdir: Path) -> None:
    with written(dict.fromkeys(("zoo.cfg", "zk.properties", "a.toml"), "dataDir=/data")):
        for name in "zoo.cfg", "zk.properties", "a.toml", "gone.cfg":
            with pytest.raises(ConfigError, match=name) as caught:
                load_toml(name)
            assert ("--zoo-cfg" in str(caught.value)) == name.startswith("z")


def test_on_request_the_paths_of_a_file_start_at_its_directory(workdir: Path) -> None:
    for switch, base in ("true", workdir / "etc"), ("false", workdir):
        with written({"etc/a.toml": f'paths_relative_to_file = {switch}\ndata_dir = "data"\nlog.dir = "wal"'}):
            assert {load_toml("etc/a.toml", each).data_dir for each in (None, {"tick_ms": 7})} == {f"{base}/data"}
            config = load_toml("etc/a.toml", {"data_dir": "option"})
            assert (config.data_dir, config.log.dir) == (f"{workdir}/option", f"{base}/wal")


def test_an_option_neither_changes_the_given_tables_nor_hides_their_mistakes() -> None:
    table = {"client": 7, "logging": {"level": "warn"}}
    with pytest.raises(ConfigError, match="client: 7"):
        parse(table, {"client.workers": 2, "logging.level": "debug"})
    assert table == {"client": 7, "logging": {"level": "warn"}}


def test_control_characters_and_quotes_survive_the_conversion_to_toml() -> None:
    data_dir = "/" + "".join(map(chr, range(256)))
    assert tomllib.loads(to_toml(dataclasses.replace(parse({}), data_dir=data_dir)))["data_dir"] == data_dir


def test_a_configuration_survives_its_conversion_to_toml(workdir: Path) -> None:
    proxy = {"cells": {"a": {"upstream": ["a:1"]}}, "routes": [{"port": 2181, "cell": "a"}]}
    table = {"admin": {"listen": ""}, "limits": {"keyspace_bytes": 0}, "words": {"allow": []}, "proxy": proxy}
    always = {"data_dir": f"{workdir}/znoded-data", "client": {"listen": ["tcp:2181"]}}
    assert tomllib.loads(to_toml(parse(table, {"tick_ms": 2000}))) == table | always


names = st.sampled_from(["listen", "members", "1", "allow", "sasl_users", "x"])
values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(names, inner, max_size=3),
    max_leaves=6,
)


@pytest.mark.tier("units")
@given(st.dictionaries(st.sampled_from([key.name for key in dataclasses.fields(Config)] + ["x"]), values, max_size=4))
def test_any_table_is_a_configuration_or_a_list_of_problems(table: dict[str, object]) -> None:
    with suppress(ConfigError):
        parse(table)


def test_every_key_is_used_somewhere_in_the_source() -> None:
    by_design = {
        "client.reads",
        *(f"cluster.{key.name}" for key in dataclasses.fields(ClusterConfig)),
    }  # what one member does not need yet
    others = [path for path in (ROOT / "znoded").rglob("*.py") if not re.match("config|zoo_cfg", path.name)]
    text = "\n".join(path.read_text() for path in others) + configuration_properties()
    sections: dict[str, Any] = {section.name: section.default_factory for section in dataclasses.fields(Config)}
    unused = {
        f"{name}.{key.name}"
        for name, section in sections.items()
        if dataclasses.is_dataclass(section)
        for key in dataclasses.fields(section)
        if f".{key.name}" not in text
    }
    assert unused <= by_design


def configuration_properties() -> str:
    """The source of what `Config` derives from its keys."""
    return "".join(
        inspect.getsource(value.fget) for value in vars(Config).values() if isinstance(value, property) and value.fget
    )
