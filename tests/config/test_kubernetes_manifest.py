"""The Kubernetes manifest in conf/ gives each pod a usable configuration."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.server_process import ROOT
from znoded.config import load_toml


@pytest.mark.parametrize("ordinal", [0, 1, 2])
def test_each_pod_is_the_member_that_has_its_name(tmp_path: Path, ordinal: int) -> None:
    text = (ROOT / "conf/kubernetes.yaml").read_text()
    text = text.replace("/etc/znoded", str(tmp_path)).replace("/run/znoded", str(tmp_path))
    objects = {each["kind"]: each for each in yaml.safe_load_all(text)}
    stateful_set = objects["StatefulSet"]["spec"]
    files = {
        "config/znoded.toml": objects["ConfigMap"]["data"]["znoded.toml"],
        "secret/cell.secret": "0123456789abcdef",
        "bin/twistd": '#!/bin/sh\necho "$@"',
    }
    for name, content in files.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(content)
        (tmp_path / name).chmod(0o550)
    environment = {"POD_NAME": f"znoded-{ordinal}", "POD_NAMESPACE": "infra"}
    environment["PATH"] = f"{tmp_path}/bin:{os.environ['PATH']}"
    (container,) = stateful_set["template"]["spec"]["containers"]
    arguments = subprocess.check_output(container["command"], env=environment, text=True)
    config = load_toml(arguments.strip().rpartition("--config=")[2])
    assert config.cluster.members[config.member].peer == f"znoded-{ordinal}.{stateful_set['serviceName']}:2888"
    assert config.cluster.members[config.member].client == f"znoded-{ordinal}.znoded-peers.infra.svc:2181"
    assert len(config.cluster.members) == stateful_set["replicas"]
