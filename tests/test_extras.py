"""What needs a library of an extra says which extra to install."""

import sys

import click
import pytest

from znoded.cli.connection.zk_client import Connection
from znoded.member.backup.extras import open_store
from znoded.member.backup.store import BackupError

#: The extra, the library that is missing, our modules that have imported it already, and a use.
USES = [
    ("backup", "boto3", "znoded.member.backup.s3", lambda: open_store("s3://bucket", "http://127.0.0.1:1")),
    ("sasl", "puresasl", "puresasl", Connection("127.0.0.1:1", "sasl:user:password").check),
    ("kerberos", "kerberos", "kerberos", lambda: Connection("127.0.0.1:1", "kerberos").open().__enter__()),
]


@pytest.mark.parametrize(("extra", "library", "imported", "use"), USES, ids=[use[0] for use in USES])
def test_a_missing_extra_names_itself(monkeypatch, extra, library, imported, use):
    for name in [name for name in sys.modules if name.startswith(imported)]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, library, None)
    with pytest.raises((ImportError, BackupError, click.ClickException), match=rf"znoded\[{extra}\]"):
        use()
