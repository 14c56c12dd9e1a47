"""Operators' text files are read as UTF-8, or refused with the cause."""

import pytest

from znoded.common.input_files import MAX_TEXT_BYTES, secret_text
from znoded.config import ConfigError, load_toml, load_zoo_cfg
from znoded.config.values import read_secret

LOADERS = [load_toml, lambda path: load_zoo_cfg(path)[0]]
TEXTS = ['# Zoë\r\ndata_dir = "d"  \r\ntick_ms = 77 \r\n', "# Zoë\r\ndataDir=d\r\nclientPort=2181\r\ntickTime=77 \r\n"]
formats = pytest.mark.parametrize(("load", "text"), list(zip(LOADERS, TEXTS, strict=True)), ids=["toml", "zoo.cfg"])


@formats
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_byte_order_mark_makes_no_difference(tmp_path, load, text, encoding):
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
        (lambda text: text.encode("utf-16"), "UTF-16.*save the file as UTF-8"),
        (lambda text: text.encode("utf-16-le"), "UTF-16.*save the file as UTF-8"),
        (lambda text: text.replace("d", "é").encode("latin-1"), "line.* is not UTF-8; save the file as UTF-8"),
        (lambda text: text.encode() + bytes(100), "NUL bytes"),
        (lambda text: text.encode() + "a=b\r\n".encode("utf-16-le"), "UTF-16"),
        (lambda text: text.encode() + b" " * MAX_TEXT_BYTES, "larger than"),
    ],
)
def test_a_spoilt_file_is_refused_with_its_name_and_the_cause(tmp_path, load, text, spoil, cause):
    (tmp_path / "spoilt").write_bytes(spoil(text))
    with pytest.raises(ConfigError, match=f"(?s)spoilt is not a usable configuration.*{cause}"):
        load(str(tmp_path / "spoilt"))


def test_a_comment_of_zoo_cfg_may_be_latin_1(tmp_path):
    (tmp_path / "zoo.cfg").write_bytes(b"# Zo\xeb\nclientPort=2181\ndataDir=/zo\\u00eb\n")
    assert load_zoo_cfg(str(tmp_path / "zoo.cfg"))[0].data_dir == "/zoë"


def secret_in(tmp_path, content):
    (path := tmp_path / "secret").touch(0o600)
    path.write_bytes(content)
    return secret_text(read_secret(str(path)))


@pytest.mark.parametrize(
    ("content", "secret"),
    [
        (b"0123456789abcdef\n", b"0123456789abcdef"),
        (b"\xef\xbb\xbf0123456789abcdef \r\n\xef\xbb\xbfmore\r\n", b"0123456789abcdef\nmore"),
        (b"\x80\0 0123456789 \r\n abcdef\n", b"\x80\0 0123456789 \r\n abcdef"),
    ],
)
def test_the_bytes_of_a_secret(tmp_path, content, secret):
    assert secret_in(tmp_path, content) == secret


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("start", ["", "\n"])
def test_a_secret_in_utf_16_does_not_pass_for_binary(tmp_path, encoding, start):
    with pytest.raises(ValueError, match=r"secret: it is UTF-16.*save the file as UTF-8"):
        secret_in(tmp_path, f"{start}0123456789abcdef\r\n".encode(encoding))
