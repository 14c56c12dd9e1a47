"""The files that configurations name in these tests, by paths from the working directory."""

from contextlib import contextmanager
from pathlib import Path

from tests.conftest import PEM

CERTIFICATE, KEY = PEM.format("CERTIFICATE"), PEM.format("PRIVATE KEY")
#: The fixture `workdir` has these.
FILES = {
    **{f"{name}.pem": CERTIFICATE + KEY for name in ("own", "peer", "metrics")},
    **{f"{name}.pem": CERTIFICATE for name in ("ca", "peer-ca", "metrics-ca")},
    "key.pem": KEY,
    "encrypted.pem": PEM.format("ENCRYPTED PRIVATE KEY"),
    "store.jks": b"\xfe\xed\xfe\xed\0\0\0\2",
    "store.p12": b"\x30\x82\0\2\0\0",
    "zk.keytab": b"\x05\x02\0",
    "secret": "0123456789abcdef",
    "other-secret": "fedcba9876543210",
}
SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


@contextmanager
def written(files):
    """Write files with mode 0600, and remove them and their new directories at the end. None stands for no file."""
    made = []
    for name, content in files.items():
        if content is not None:
            path = Path(name)
            made += [*(each for each in reversed(path.parents) if not each.exists()), path]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content if isinstance(content, bytes) else content.encode())
            path.chmod(0o600)
    yield
    for path in reversed(made):
        path.rmdir() if path.is_dir() else path.unlink()
