"""`znoded init --program` with wheels or a checkout."""

import io
import os
import tarfile
import zipfile

import click
import pytest

from znoded.deploy.init.program_archive import packed_program

OWN, OTHER = "znoded-0.10.0-py3-none-any.whl", "zope.interface-7.0-1-cp311-abi3-manylinux1_x86_64.linux_x86_64.whl"


def write_wheels(folder, *names):
    for name in names:
        zipfile.ZipFile(folder / name, "w").close()


def test_a_wheel_and_a_folder_have_their_layouts_and_no_times(tmp_path):
    write_wheels(tmp_path, OWN, OTHER, "stray.zip", "znoded_client-0.10.0-py3-none-any.whl")
    for program, names in (tmp_path / OWN, [OWN]), (tmp_path, [f"wheels/{OWN}", f"wheels/{OTHER}"]):
        packed = packed_program(program)
        with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
            assert archive.getnames() == names
        os.utime(tmp_path / OWN, (0, len(names)))
        assert packed_program(program) == packed


@pytest.mark.parametrize(
    ("names", "program", "cause"),
    [
        ([], OWN, "not a checkout"),
        (["znoded.tar.gz"], "znoded.tar.gz", "not a checkout"),
        ([OTHER], OTHER, "has none"),
        ([OWN, OWN.replace("10", "11")], "", "exactly one"),
        ([OWN.replace("10", "9"), OTHER], "", "is znoded 0.9.0; roll back to 0.10.0"),
        (["znoded.whl"], "", "original name"),
    ],
)
def test_other_input_is_refused(tmp_path, names, program, cause):
    write_wheels(tmp_path, *names)
    with pytest.raises(click.BadParameter, match=cause):
        packed_program(tmp_path / program)


def test_a_checkout_before_the_last_release_is_refused(tmp_path):
    (tmp_path / "znoded").mkdir()
    for name in "setup.cfg", "constraints.txt", "znoded/__init__.py":
        (tmp_path / name).write_text('__version__ = "0.10.0"')
    assert b"0.10.0" in packed_program(tmp_path)
    (tmp_path / "znoded/__init__.py").write_text('__version__ = "0.9.0"')
    with pytest.raises(click.BadParameter, match=r"is znoded 0\.9\.0"):
        packed_program(tmp_path)


def test_a_truncated_wheel_is_refused(tmp_path):
    (tmp_path / OWN).write_bytes(b"PK")
    with pytest.raises(click.BadParameter, match="cut short"):
        packed_program(tmp_path)
