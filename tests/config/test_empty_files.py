"""A configuration file without settings is refused wherever one is read."""

import pytest

from tests.cli.running import Znoded
from znoded import proxy_service, service
from znoded.config import ConfigError, load_zoo_cfg, parse

EMPTY = [b"", b" \n\t\r\n", b"# member = 1\n", b"\xef\xbb\xbf", "# none\r\n".encode("utf-8-sig")]
STARTS = [(service, "--config"), (service, "--zoo-cfg"), (proxy_service, "--config")]


def options(module, *arguments):
    parsed = module.Options()
    parsed.parseOptions([*arguments, *["--upstream=127.0.0.1:1"] * (module is proxy_service)])
    return parsed


@pytest.mark.parametrize("content", EMPTY)
def test_no_check_and_no_start_takes_an_empty_file(workdir, content):
    (path := workdir / "empty").write_bytes(content)
    for more in [], ["--zoo-cfg"], ["--upstream", "127.0.0.1:1"], ["--data-dir", "data"], ["--file-only"]:
        done = Znoded()("check-config", path, *more)
        assert (done.status, "has no settings" in done.err) == (1, True), done
    for module, option in STARTS:
        with pytest.raises(SystemExit, match="has no settings.*start without a file"):
            options(module, f"{option}={path}")


@pytest.mark.parametrize("text", ["[client]", "[cluster]\n[cluster.members]\n"])
def test_tables_without_a_value_are_empty_too(workdir, text):
    (path := workdir / "file.toml").write_text(text)
    done = Znoded()("check-config", path)
    assert (done.status, "has no settings" in done.err) == (1, True)


@pytest.mark.parametrize(("module", "option"), STARTS)
def test_one_setting_is_enough_and_a_reload_refuses_its_loss(workdir, module, option):
    (path := workdir / "file").write_text("dataDir=data" if option == "--zoo-cfg" else "logging.level = 'warn'")
    parsed = options(module, f"{option}={path}")
    path.write_text("\n")
    with pytest.raises(ConfigError, match="has no settings"):
        parsed.reread()


@pytest.mark.parametrize(("module", "option"), STARTS)
def test_an_empty_file_name_is_refused(module, option):
    with pytest.raises(SystemExit, match=f"{option} is empty"):
        options(module, f"{option}=")


def test_no_file_means_the_defaults(workdir):
    assert options(service).config == parse({})


def test_an_empty_dynamic_file_makes_no_standalone_server(workdir):
    (workdir / "dynamic").touch()
    (workdir / "zoo.cfg").write_text(text := "dataDir=data\nclientPort=2181\ndynamicConfigFile=dynamic\n")
    with pytest.raises(ConfigError, match="dynamic has no settings"):
        load_zoo_cfg("zoo.cfg")
    (workdir / "zoo.cfg").write_text(f"{text}server.1=127.0.0.1:2888:3888\n")
    load_zoo_cfg("zoo.cfg", {"member": 1})
