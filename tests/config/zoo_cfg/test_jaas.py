"""The syntax of a JAAS file."""

import pytest

from tests.config.messages import mentions
from znoded.config.zoo_cfg.jaas import LoginModule, parse


def test_sections_modules_and_options():
    text = r"""
    /* Old { a.B required; };
    */ Server { // user_a="off"
        a.B$C REQUIRED user_j.doe-2 = "x;/*y" empty="" /* too */ single='a "b"'; # user_b="off"
        a.D "optional" escaped="\"\\\t\n\101\7\477\8\q" word=*;
    };
    "Two words" { a.E requisite; a.F sufficient; };
    Empty {};
    """
    assert parse(text) == {
        "Server": [
            LoginModule("a.B$C", {"user_j.doe-2": "x;/*y", "empty": "", "single": 'a "b"'}),
            LoginModule("a.D", {"escaped": "\"\\\t\nA\a'78q", "word": "*"}),
        ],
        "Two words": [LoginModule("a.E", {}), LoginModule("a.F", {})],
        "Empty": [],
    }


def test_an_error_names_its_line_and_what_is_missing_but_no_password():
    for text, values in [
        ("{", "1"),
        ("\nServer\nhunter2\n{};", "3 {"),
        ("Server {\n a.B hunter2;\n};", "2 required optional"),
        ("Server { a.B required\n user_a hunter2;\n};", "2 ="),
        ("Server { a.B required\n user_a=;\n};", "2"),
        ("Server { a.B required\n user_a=hunter2\n}\n;", "3 ;"),
        ("\nServer {\n}\n\n", "3 ;"),
        ("Server {", "1"),
        ("Server {}; Server {};", "Server"),
    ]:
        with pytest.raises(ValueError, match=values.split()[0]) as caught:
            parse(text)
        assert mentions(str(caught.value), values), text
        assert "hunter2" not in str(caught.value)
