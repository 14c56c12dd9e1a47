"""What `make dist` refuses."""

from tests.distribution import SDIST_NEEDS, client_problems, package_files, problems
from znoded import __version__

PACKAGE = ["znoded/py.typed"]


def test_the_package_has_its_data_files_and_the_plugin():
    assert {"znoded/admin/ui/files/index.html", "twisted/plugins/znoded_plugin.py"} < package_files()


def test_complete_files_pass():
    assert not list(problems([*PACKAGE, f"znoded-{__version__}.dist-info/RECORD"], [*PACKAGE, *SDIST_NEEDS], PACKAGE))


def test_missing_and_stray_files_are_named():
    assert list(problems(["tests/a.py"], [*SDIST_NEEDS, "examples/znoded-data/meta"], PACKAGE)) == [
        "the wheel lacks znoded/py.typed",
        "the wheel has tests/a.py",
        "the sdist lacks znoded/py.typed",
        "the sdist has examples/znoded-data/meta",
    ]


def test_the_clients_wheel_has_its_licence_and_no_path_of_the_servers():
    licence = f"znoded_client-{__version__}.dist-info/licenses/LICENSE"
    wheel = ["znoded.py", "znoded-client.pth", "znoded-client/znoded/py.typed"]
    assert not list(client_problems([*wheel, licence], PACKAGE))
    assert list(client_problems([*wheel, *PACKAGE], PACKAGE)) == [
        f"the client's wheel lacks {licence}",
        "the client's wheel has znoded/py.typed",
    ]
