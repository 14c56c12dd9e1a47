"""The directory in which `znoded migrate run` keeps its plan and its progress, so that it resumes after a crash."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import time
from collections.abc import Mapping
from dataclasses import asdict
from enum import Enum
from pathlib import Path
from typing import BinaryIO

import msgspec

from znoded.common.atomic_file import atomic_file
from znoded.config.toml_writing import to_toml
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.plan import Edit, Plan, ensemble_files, member_config
from znoded.migrate.in_place.ports import Ports
from znoded.migrate.in_place.rendezvous import Offer
from znoded.zab_raft.storage.files import Files

FORMAT = 1


class Mark(Enum):
    """A persistent flag about the migration. It is set while the work directory has a file of this name."""

    #: All machines were ready. The file's content names the commands that have passed their test.
    AGREED = "agreed"
    EDITING = "editing"
    UNDO = "undo"
    MAY_LEAVE = "may-leave"


class WorkDir:
    """Stores the migration's plan, progress flags and lock files on this machine. Its methods raise OSError."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def has(self, mark: Mark) -> bool:
        return (self.path / mark.value).exists()

    def record(self, mark: Mark, note: bytes = b"") -> None:
        write_file(self.path / mark.value, note)

    def note_of(self, mark: Mark) -> bytes:
        return (self.path / mark.value).read_bytes() if self.has(mark) else b""

    def erase(self, mark: Mark) -> None:
        (self.path / mark.value).unlink(missing_ok=True)
        Files().sync_directory(str(self.path))

    def lock(self, name: str) -> BinaryIO | None:
        """Lock NAME.lock and return the file, or None if already locked. Closing all its descriptors unlocks it."""
        file = open_to_append(self.path / f"{name}.lock")
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            file.close()
            return None
        return file

    def is_locked(self, name: str) -> bool:
        if (lock := self.lock(name)) is not None:
            lock.close()
        return lock is None

    def read_plan(self) -> Plan | None:
        """Load `plan.json`, or return None if it does not exist. Raises MigrationError if the plan is unusable."""
        path = self.path / "plan.json"
        try:
            with path.open() as file:
                if os.fstat(file.fileno()).st_uid != os.geteuid():  # the plan names files to overwrite
                    raise MigrationError(f"{path} is another user's; run this as the user who began the migration")
                fields = json.load(file)
            if fields.pop("format") != FORMAT:
                raise MigrationError(f"{path} was written by another version of znoded; go on with that version")
            edits = [Edit(**each | {"owner": tuple(each["owner"])}) for each in fields["edits"]]
            parts = {"offer": msgspec.convert(fields["offer"], Offer), "ports": Ports(*fields["ports"]), "edits": edits}
            return Plan(**fields | parts | {"owner": tuple(fields["owner"])})
        except FileNotFoundError:
            return None
        except (ValueError, KeyError, TypeError, AttributeError, msgspec.ValidationError) as error:
            raise MigrationError(f"{path} is corrupt; ZooKeeper's original files are in {self.path}/saved") from error

    def write_plan(self, plan: Plan) -> None:
        for edit in plan.edits:
            self.save(os.path.basename(edit.path), edit.before.encode("latin-1"))
        write_file(self.path / "plan.json", json.dumps({"format": FORMAT, **asdict(plan)}, indent=1).encode())

    def save(self, name: str, content: bytes) -> None:
        """Write a backup copy of a file into `saved/`, for the operator."""
        (self.path / "saved").mkdir(mode=0o700, exist_ok=True)
        write_file(self.path / "saved" / name, content)

    def read_offers(self) -> dict[int, Offer]:
        """Load each machine's ZooKeeper and peer addresses, by server id. Empty until `write_member` has saved them."""
        path = self.path / "offers.json"
        try:
            return {offer.server: offer for offer in msgspec.convert(json.loads(path.read_bytes()), list[Offer])}
        except FileNotFoundError:
            return {}
        except (ValueError, msgspec.ValidationError) as error:
            raise MigrationError(f"{path} is corrupt; remove it, and repeat the command on every machine") from error

    def write_member(self, plan: Plan, offers: Mapping[int, Offer]) -> None:
        """Create the member's directories and configuration, and save `offers`, all addresses. Raises ConfigError."""
        for path in filter(None, (str(plan.ensemble_dir), plan.data_dir, plan.log_dir)):
            for parent in reversed(Path(path).parents):
                if not parent.exists():
                    parent.mkdir(exist_ok=True)
                    parent.chmod(0o755)  # the member's user needs access, whatever the umask
            os.makedirs(path, mode=0o750, exist_ok=True)
            set_owner(path, plan.owner)
        for name, text in ensemble_files(plan, offers).items():
            write_file(plan.ensemble_dir / name, text.encode(), plan.owner)
        write_file(Path(plan.config_path), to_toml(member_config(plan, offers)).encode(), plan.owner)
        write_file(self.path / "offers.json", json.dumps([asdict(offer) for offer in offers.values()]).encode())

    def archive(self, plan: Plan) -> Path:
        """Move the work directory and the member's files aside after an undo, and return the directory's new path.

        Afterwards no supervisor can start the member, and a new run starts from scratch.
        """
        suffix = f".undone-{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}"
        for path in (Path(plan.config_path), plan.ensemble_dir):
            if path.exists() and path.parent != self.path:
                shutil.move(path, self.path / "saved" / f"{path.name}{suffix}")
        if plan.log_dir and os.path.exists(plan.log_dir):
            os.rename(plan.log_dir, plan.log_dir + suffix)
        target = self.path.rename(f"{self.path}{suffix}")
        Files().sync_directory(str(self.path.parent))
        return target


def write_file(path: Path, content: bytes, owner: tuple[int, int] | None = None, mode: int = 0o600) -> None:
    """Write a file atomically and durably. By default only its owner can read it, as it may contain passwords."""
    with atomic_file(path) as file:
        file.write(content)
        os.fchmod(file.fileno(), mode)
        if owner is not None and os.geteuid() == 0:
            os.fchown(file.fileno(), *owner)


def open_to_append(path: Path) -> BinaryIO:
    """Open a private file to append, refusing a symlink: root may be writing below another user's directory."""
    return open(path, "ab", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW, 0o600))


def set_owner(path: str | Path, owner: tuple[int, int]) -> None:
    """Change the owner of `path` if we are root. Other users run the member as themselves, and need no change."""
    if os.geteuid() == 0:
        os.chown(path, *owner, follow_symlinks=False)
