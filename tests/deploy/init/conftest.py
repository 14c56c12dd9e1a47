"""Directories that `znoded init` has made."""

import shutil
from contextlib import chdir

import pytest

from znoded.command import main


@pytest.fixture(scope="session")
def first_init(tmp_path_factory):
    directory = tmp_path_factory.mktemp("init")
    assert main(["init", str(directory), "--hosts=a+10.0.0.1,b", "--proxies=p"]) == 0
    return directory


@pytest.fixture
def in_cluster_directory(first_init, quick_path):
    """Work in a new directory of `znoded init`, with members at a+10.0.0.1 and b, and a proxy at p."""
    with chdir(shutil.copytree(first_init, quick_path / "prod")):
        yield
