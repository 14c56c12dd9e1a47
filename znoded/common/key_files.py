"""What all readers of TLS files share: their errors, passwords, and how to tell a key store from PEM."""

from __future__ import annotations

from dataclasses import dataclass, field

from znoded.common.input_files import read_head, read_text

MAX_PASSWORD_BYTES = 4096
JKS_MAGIC = bytes.fromhex("feedfeed")
_DER_SEQUENCE = b"\x30"


class TlsFilesError(ValueError):
    """A certificate, private key or CA file cannot be used. The text names it and says why."""


class PasswordError(TlsFilesError):
    """A key or store does not open, and a missing or wrong password may be the cause."""


@dataclass(frozen=True, slots=True)
class Password:
    """A store's password, given as text or in the file `path`. As in ZooKeeper, the file takes precedence."""

    text: str = field(default="", repr=False)
    path: str | None = None

    def read(self) -> str:
        """Return the password, without the white space around it in a file. Raises TlsFilesError."""
        if not self.path:
            return self.text
        try:
            return read_text(self.path, max_bytes=MAX_PASSWORD_BYTES).strip()
        except OSError as error:
            raise TlsFilesError(f"{self.path} cannot be read: {error.strerror}") from error


def is_binary_store(path: str) -> bool:
    """Whether a file begins as a JKS or PKCS12 store does."""
    try:
        head = read_head(path, len(JKS_MAGIC))
    except OSError:
        return False
    return head == JKS_MAGIC or (head.startswith(_DER_SEQUENCE) and head[1:2] >= b"\x80")
