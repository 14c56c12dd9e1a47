"""Operators' text files are read however they were saved, or refused with the cause."""

import pytest

from znoded.common.input_files import MAX_TEXT_BYTES
from znoded.config import ConfigError, load_toml, load_zoo_cfg

LOADERS = [load_toml, lambda path: load_zoo_cfg(path)[0]]
TEXTS = ['# Zoë\r\ndata_dir = "d"  \r\ntick_ms = 77 \r\n', "# Zoë\r\ndataDir=d\r\nclientPort=2181\r\ntickTime=77 \r\n"]
formats = pytest.mark.parametrize(("load", "text"), list(zip(LOADERS, TEXTS, strict=True)), ids=["toml", "zoo.cfg"])


@formats
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_the_encoding_makes_no_difference(tmp_path, load, text, encoding):
    (tmp_path / "file").write_bytes(text.encode(encoding))
    assert load(str(tmp_path / "file")).tick_ms == 77


@formats
def test_files_with_byte_order_marks_may_be_joined(tmp_path, load, text):
    (tmp_path / "file").write_bytes(b"".join(line.encode("utf-8-sig") for line in text.splitlines(keepends=True)))
    assert load(str(tmp_path / "file")).tick_ms == 77


@formats
@pytest.mark.parametrize(
    ("spoil", "cause"),
    [
        (lambda text: text.encode("utf-16")[:-1], "cut short"),
        (lambda text: text.encode() + bytes(100), "NUL bytes"),
        (lambda text: text.encode() + "a=b\r\n".encode("utf-16-le"), "partly UTF-16"),
        (lambda text: text.encode() + b" " * MAX_TEXT_BYTES, "larger than"),
    ],
)
def test_a_spoilt_file_is_refused_with_its_name_and_the_cause(tmp_path, load, text, spoil, cause):
    (tmp_path / "spoilt").write_bytes(spoil(text))
    with pytest.raises(ConfigError, match=f"(?s)spoilt is not a usable configuration.*{cause}"):
        load(str(tmp_path / "spoilt"))
