"""What an update does with a generated file that may have been edited by hand."""

import click
import pytest

from tests.config.messages import mentions
from tests.deploy.init.directory import contents
from znoded.deploy.init.generated_files import GeneratedFiles

CONFLICT = None
PROFILE, EDIT = 'hosts = "a:71,[::2]:71"\n', "timeout = 30\n"
JOB, NEW_JOB = '- targets: ["a:7", "b:7"]\n- targets: []\n', '- targets: ["a:7"]\n- targets: ["p:7"]\n'
#: By file: the text generated before, the stored text and the new one, and then what is written, by its suffix.
UPDATES = {
    "deploy.yml": [
        (None, None, "new", {"": "new"}),
        ("old", None, "old", {"": "old"}),
        ("old", "old", "old", {}),
        ("old", "old", "new", {"": "new"}),
        ("old", "new", "new", {}),
        ("old", "\xe9dited", "old", {}),
        ("old", "edited", "new", {".new": "new"}),
        (None, "old", "new", {".new": "new"}),
    ],
    "member-1/znoded.toml": [
        ("a=1", "a=1", "a=2", {"": "a=2"}),
        ("a=1", "a=1 # why", "a=1", {}),
        ("a=1", "a=2 # why", "a=2", {"": "a=2", ".edited": "a=2 # why"}),
        ("a=1", "a=3", "a=1", CONFLICT),
        ("a=1", "a=", "a=2", CONFLICT),
    ],
    "member-1/ca.crt": [
        ("A B", "A B", "B", {"": "B"}),
        ("A", "A X", "A", {}),
        ("A", "A X", "A B", CONFLICT),
        ("A B", "A B X", "B", CONFLICT),
        ("A B", "A", "A B C", CONFLICT),
        (None, "A", "A B", {"": "A B"}),
        (None, "B A", "A B", {"": "A B"}),
        (None, "A X", "A", {}),
        (None, "A X", "A B", CONFLICT),
    ],
    "admin.toml": [
        (PROFILE, PROFILE + EDIT, 'hosts = "c:71"\n', {"": f'hosts = "c:71"\n{EDIT}', ".edited": PROFILE + EDIT}),
        (None, PROFILE + EDIT, PROFILE, {}),
        (PROFILE, 'hosts = "a:71"', PROFILE, {}),
        *((None, f'hosts = "a:71,{own}"', PROFILE, {".new": PROFILE}) for own in ("tunnel:71", "b:72")),
    ],
    "prometheus/prometheus.yml": [
        (JOB, JOB + EDIT, NEW_JOB, {"": NEW_JOB + EDIT, ".edited": JOB + EDIT}),
        (JOB, JOB + JOB, NEW_JOB, {".new": NEW_JOB}),
    ],
}


def update(directory, name, text):
    files = GeneratedFiles(directory)
    files.update(name, text, {"a", "b", "::2"})
    return files.write()


@pytest.mark.parametrize("name", UPDATES)
def test_no_hand_edit_is_lost(quick_path, capsys, name):
    for number, (generated, stored, new, written) in enumerate(UPDATES[name]):
        directory = quick_path / str(number)
        (path := directory / name).parent.mkdir(parents=True)
        if generated:
            update(directory, name, generated)
            path.unlink()
        if stored:
            path.write_text(stored, "utf-8")
        if written is CONFLICT:
            with pytest.raises(click.ClickException, match=f"{path}.*{'ca.crt' if 'crt' in name else 'cluster.toml'}"):
                update(directory, name, new)
            assert mentions(capsys.readouterr().err, f"{name} {name} -{stored} +{new}")
            continue
        record = {directory / "generated.json": None}
        expected = contents(directory) | {directory / f"{name}{end}": text.encode() for end, text in written.items()}
        assert sorted(update(directory, name, new)) == [name + end for end in written], number
        assert update(directory, name, new) == []
        assert contents(directory) | record == expected | record
        assert capsys.readouterr().err.count(f"{path.name}.new") == 2 * (".new" in written)


def test_a_file_counts_as_edited_without_a_usable_record_unless_it_was_adopted(quick_path):
    for name, text in {"a": "text", "b": "text", "a.adopted": "other", "b.adopted": "text"}.items():
        (quick_path / name).write_text(text)
    for record in "<<<<<<<", "7":
        (quick_path / "generated.json").write_text(record)
        assert list(filter(GeneratedFiles(quick_path).is_edited, "abc")) == ["a"]


def test_a_script_is_executable_and_a_file_keeps_its_mode_and_its_link(quick_path):
    (quick_path / "private").touch(0o600)
    (quick_path / "link").symlink_to("private")
    for name in "a.sh", "a.yml", "link":
        update(quick_path, name, "text")
    assert [(quick_path / name).stat().st_mode & 0o700 for name in ("a.sh", "a.yml")] == [0o700, 0o600]
    assert ((quick_path / "private").read_text(), (quick_path / "private").stat().st_mode & 0o777) == ("text", 0o600)
