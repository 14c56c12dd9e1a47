"""A cluster whose secret file Windows has saved keeps connecting during an upgrade."""

from tests.contract.upgrade.workload import connected
from tests.support.cluster_processes import CellProcesses

SECRET = "0123456789abcdef0123\r\n"


def test_the_byte_order_mark_counts_until_both_ends_are_upgraded(tmp_path, old_python):
    for number in 1, 2:
        (tmp_path / f"secret{number}").write_bytes(SECRET.encode("utf-16"))
        (tmp_path / f"secret{number}").chmod(0o600)
    members = CellProcesses(tmp_path, lambda number: f'[cluster]\nsecret_file = "{tmp_path}/secret{number}"\n', size=2)
    for member in members:
        member.python = old_python
    with members:
        for member in members:
            member.stop()
            if members[0].python is None:
                (tmp_path / "secret2").write_text(SECRET)
            member.python = None
            member.start()
            with connected(member.address) as client:
                assert client.create("/upgraded-", sequence=True)
