"""What is read from a shell script without running it."""

import subprocess

import pytest

from tests.config.files import written
from znoded.config.zoo_cfg.shell import UNKNOWN, Script

pytestmark = pytest.mark.usefixtures("workdir")


def read(text):
    script = Script({"V": "old"})
    with written({"conf/env": text, "conf/more": "V+=' more'"}):
        script.read("conf/env")
    return script


def test_a_variable_has_the_value_that_bash_gives_it():
    scripts = [
        'A=1 B="x $A"\nexport V=\'$A\'"$B"\\ z#y # comment',
        'V="${U:-a b}${V+c}${U-"d"}\\$\\x"; V+=${V:+e}',
        'A=\nV="${A:-x}|${A-y}|\\\n z"\nunset B A\nV=$V${A-w}',
        "A=1; unset A; V=\"'$A'\"",
        *(f"{word} V=${{V}}er" for word in ("declare -x", "typeset", "readonly")),
        *(
            f"E=; S=set; V=a${{{name}{sign}$V}}b; V+=${name}"
            for name in "ESU"
            for sign in ("-", ":-", "=", ":=", "+", ":+")
        ),
        "V=${V:?unset}er",
    ]
    program = "".join(f'(V=old\n{each}\necho "$V")\n' for each in scripts)
    expected = subprocess.check_output(["bash", "--norc", "-c", program], env={}, text=True).splitlines()
    assert [read(each).variables["V"] for each in scripts] == expected


def test_what_only_a_shell_could_give_is_unknown():
    for text in "$(a $(b))", "`a`", "${V#o}", "$((1 + 2))":
        assert read(f'V="<{text}>"').variables["V"] == f"<{UNKNOWN}>"


def test_a_byte_order_mark_and_carriage_returns_are_read():
    assert read(b"\xef\xbb\xbfV=\xc3\xa9\\\r\nb\rA=c\\").variables == {"V": "éb", "A": "c"}


def test_what_depends_on_a_condition_is_remembered():
    blocks = [
        *(
            "if test; then V=new; fi",
            "if test; then echo; elif test; then V=new; fi",
            "if test; then echo; else V=new; fi",
        ),
        *("while test; do V=new; done", "until test; do V=new; done", "for a in b; do V=new; done"),
        *("case a in b) V=new;; esac", "f() { local V=new; }", "test && V=new", "test ||\n\n V=new"),
        "if test; then if test; then echo; fi; V=new; fi",
    ]
    for text, uncertain in [
        *((block, ["old", "new"]) for block in blocks),
        ("test && V+=' new'", ["new"]),
        ("test && V+=' old'", ["old"]),
        ("test && . conf/more", ["more"]),
        ("source conf/more", []),
        ("test; V=new", []),
        ("V=new -x$V", ["-xnew"]),
    ]:
        found = read(f"{text}\nV=last").conditional
        assert [word for name, words, _ in found if name == "V" for word in words.split()] == uncertain, text


def test_an_unknown_command_may_set_any_variable():
    ((name, text, path),) = read(
        "echo a; printf a; [ a ]; [[ a ]]; grep a; export A\neval 'A=\"-Da=b\"' $V"
    ).conditional
    assert (name, text.split(), path) == ("", ["eval", "A", "-Da=b", "old"], "conf/env")


def test_a_variable_stays_if_it_is_unset_under_a_condition():
    assert read("test && unset V").variables == {"V": "old"}


def test_a_missing_sourced_file_is_named_unless_the_script_expects_that():
    script = read(". gone\ntest && . optional\ntest && . $(a)/unknown\nsource\n. $(dirname $0)/more")
    assert (script.not_found, script.variables) == (["gone", "$(a)/unknown"], {"V": "old more"})


def test_the_number_of_files_and_the_length_of_a_value_are_limited():
    assert read(". conf/more\n" * 31).variables["V"].count("more") == 31
    longest = "V=x\n" + "V=$V$V\n" * 17
    assert len(read(longest).variables["V"]) == 131_072
    for text, limit in (". conf/more\n" * 32, "32"), (f"{longest}V=$V'x'", "131072"):
        with pytest.raises(ValueError, match=limit):
            read(text)
