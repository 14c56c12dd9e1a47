"""Debian machines with sshd and sudo, in namespaces, on a bridge that has no link to the outside. It needs root.

A machine's root is a directory of its own. It shares this machine's /usr, read-only.
"""

from __future__ import annotations

import hashlib
import shutil
import subprocess
import sys
import tempfile
from configparser import ConfigParser
from pathlib import Path

from tests.support.server_process import ROOT

HERE = Path(__file__).parent
SERVERS = ("zk1", "zk2", "zk3", "zk4", "zk5", "zk6", "proxy1")
#: These also see the checkout and its virtual environment.
WORKSTATIONS = ("operator", "applications")
NUMBERS = {name: number for number, name in enumerate(SERVERS + WORKSTATIONS, 1)}
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
COMMAND_TIMEOUT_S = 600
COMMIT_ALL = "git init -q && git add . && git -c user.name=test -c user.email=test@example commit -qm Copy"
DIRECTORIES = (
    *("dev", "mnt", "opt", "proc", "root", "sys", "tmp", "usr", "local/bin", "run/sshd", "run/systemd/system"),
    *("etc/ssh", "etc/systemd/system", "etc/apt/apt.conf.d", "etc/apt/preferences.d", "etc/apt/sources.list.d"),
    *("var/backups", "var/cache/apt", "var/lib/apt", "var/log", "var/tmp", "home/deploy/.ssh"),
)
COPIED = (
    *("bin", "sbin", "lib", "lib64", "var/lib/dpkg/status", "etc/alternatives", "etc/debian_version", "etc/java*"),
    *("etc/ld.so.cache", "etc/login.defs", "etc/os-release", "etc/pam.d", "etc/protocols", "etc/security"),
    "etc/ssl/openssl.cnf",
)
FILES = {
    "etc/passwd": "root:*:0:0::/root:/bin/bash\n",
    "etc/group": "root:*:0:\ntty:*:5:\nshadow:*:42:\n",
    "etc/hosts": "127.0.0.1 localhost\n"
    + "".join(f"10.0.0.{n} {name}.example {name}.dc1.example\n" for name, n in NUMBERS.items()),
    "etc/nsswitch.conf": "hosts: files\n",
    "etc/sudoers": f'Defaults env_reset, use_pty, secure_path="{PATH}"\nroot,deploy ALL=(ALL:ALL) NOPASSWD: ALL\n',
    "etc/ssh/sshd_config": "HostKey /etc/ssh/key\nKexAlgorithms curve25519-sha256\nSubsystem sftp internal-sftp\n",
    "var/log/commands": "",
    "var/log/journal": "",
    "var/log/states": "",
}


def run(*command: object, cwd: Path | None = None) -> str:
    return subprocess.check_output(list(map(str, command)), cwd=cwd, text=True)


def wheelhouse() -> Path:
    """Return a folder with all that pip needs to install the checkout; fill it if the versions have changed."""
    constraints = ROOT / "constraints.txt"
    folder = ROOT / ".cache" / f"wheelhouse-{hashlib.sha256(constraints.read_bytes()).hexdigest()[:12]}"
    if not folder.exists():
        setup = ConfigParser()
        setup.read(ROOT / "setup.cfg")
        wanted = f"setuptools wheel {setup['options']['install_requires']} {setup['options.extras_require']['backup']}"
        with tempfile.TemporaryDirectory() as scratch:
            pip = sys.executable, "-m", "pip", "--python=/usr/bin/python3", "--quiet"
            run(*pip, "wheel", f"--constraint={constraints}", f"--wheel-dir={scratch}/wheels", *wanted.split())
            shutil.move(f"{scratch}/wheels", folder)
    return folder


def _hold(*command: object) -> subprocess.Popen[bytes]:
    """Start a command that prints a line when it is ready, and ends with its standard input, so with this process."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    process = subprocess.Popen(list(map(str, command)), env={"PATH": PATH}, **pipes)
    assert process.stdout.readline(), f"{command} failed; it needs root, iproute2, openssh-server and sudo"
    return process


def _ip(holder: subprocess.Popen[bytes], *commands: str) -> None:
    enter = "nsenter", f"--target={holder.pid}", "--net"
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Machine:
    """The host NAME.example. Its files are in `root`, and its login user is `deploy`."""

    def __init__(self, name: str, directory: Path, switch: subprocess.Popen[bytes]) -> None:
        self.name, self.root, self.home = name, directory / name, directory / name / "home/deploy"
        self._key, self._switch = directory / "key", switch
        self._init: subprocess.Popen[bytes] | None = None

    def rebuild(self) -> None:
        """Boot the machine with an empty disk."""
        self.kill()
        if self.root.exists():
            self.check_logs()
            shutil.rmtree(self.root)
        self._write_files()
        shared = {ROOT, sys.prefix, sys.base_prefix} - {"/usr"} if self.name in WORKSTATIONS else {wheelhouse()}
        unshare = "unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child"
        boot = "bash", HERE / "boot.sh", self.root, f"{self.name}.example", *sorted(map(str, shared))
        self._init = _hold(*unshare, *boot)
        number = NUMBERS[self.name]
        peer = f"name eth0 address 02:00:00:00:00:{number:02x} netns {self._init.pid}"
        _ip(self._switch, f"link add name {self.name} up master switch type veth peer {peer}")
        _ip(self._init, "link set lo up", f"address add 10.0.0.{number}/24 dev eth0", "link set eth0 up")

    def _write_files(self) -> None:
        for name in DIRECTORIES:
            (self.root / name).mkdir(parents=True)
        run("chmod", "1777", "tmp", "var/tmp", cwd=self.root)
        copied = [path.relative_to("/") for pattern in COPIED for path in Path("/").glob(pattern)]
        run("cp", "--archive", "--parents", *copied, self.root, cwd=Path("/"))
        for name, text in FILES.items():
            (self.root / name).write_text(text)
        # Compiling the libraries would take most of an installation's time.
        (self.root / "etc/pip.conf").write_text(f"[global]\nno-index=yes\ncompile=no\nfind-links={wheelhouse()}\n")
        public = self._key.with_suffix(".pub").read_text()
        (self.home / ".ssh/authorized_keys").write_text(public)
        shutil.copy(self._key, self.root / "etc/ssh/key")
        for name in "systemctl", "journalctl":
            shutil.copy(HERE / "systemctl.py", self.root / "local/bin" / name)
        if self.name == "operator":
            shutil.copy(self._key, self.home / ".ssh/id_ed25519")
            (self.home / ".ssh/known_hosts").write_text(f"*.example {public}")
            for name in "znoded", "ansible", "ansible-playbook":
                (self.root / "local/bin" / name).symlink_to(Path(sys.prefix, "bin", name))
            _copy_checkout(self.home / "znoded")

    def kill(self) -> None:
        """Cut the link, so that no peer is told, and end all processes."""
        if self._init:
            _ip(self._switch, f"link delete dev {self.name}")
            self._init.communicate()
            self._init = None

    @property
    def login(self) -> list[str]:
        """What a command begins with to run here, as the login user in its home."""
        return [
            *("nsenter", f"--target={self._init.pid}", "--net", "--mount", "--uts", "--ipc"),
            f"--pid=/proc/{self._init.pid}/ns/pid_for_children",
            *("/usr/bin/setpriv", "--reuid=deploy", "--regid=deploy", "--init-groups", "--reset-env"),
            *("/usr/bin/env", f"--chdir=/{self.home.relative_to(self.root)}", "LANG=C.UTF-8"),
        ]

    def attempt(self, script: str) -> tuple[int, str]:
        """Run a shell script; return its status and its output, which is also added to /var/log/commands."""
        with (self.root / "var/log/commands").open("a+") as log:
            print(f"$ {script}", file=log, flush=True)
            start = log.tell()
            command = [*self.login, "bash", "-e", "-o", "pipefail", "-c", script]
            done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, timeout=COMMAND_TIMEOUT_S)
            log.seek(start)
            return done.returncode, log.read()

    def run(self, script: str) -> str:
        """Return the output of a shell script, which must succeed."""
        status, output = self.attempt(script)
        assert status == 0, f"{self.name}$ {script}\n{output}"
        return output

    def check_logs(self) -> None:
        for log in self.root / "var/log/journal", self.root / "var/log/commands":
            assert "Traceback" not in log.read_text(), log

    def states(self) -> list[tuple[float, str]]:
        """Return each state that the unit has entered, with its `time.monotonic()`."""
        lines = (self.root / "var/log/states").read_text().splitlines()
        return [(float(at_s), state) for at_s, state, _ in map(str.split, lines)]


def _copy_checkout(target: Path) -> None:
    """Make a repository of the work tree, with its uncommitted changes."""
    target.mkdir()
    names = run("git", "ls-files", "--cached", "--others", "--exclude-standard", cwd=ROOT).splitlines()
    run("cp", "--archive", "--parents", *(name for name in names if (ROOT / name).exists()), target, cwd=ROOT)
    run("sh", "-ec", COMMIT_ALL, cwd=target)


class Machines(dict[str, Machine]):
    """All machines by name, which run inside a `with`. The operator has a copy of the checkout in ~/znoded."""

    def __init__(self, directory: Path) -> None:
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key")
        self._switch = _hold("unshare", "--net", "sh", "-c", "echo && cat")
        _ip(self._switch, "link add name switch up type bridge")
        super().__init__({name: Machine(name, directory, self._switch) for name in NUMBERS})

    def __enter__(self) -> Machines:
        for machine in self.values():
            machine.rebuild()
        return self

    def __exit__(self, *error: object) -> None:
        for machine in self.values():
            machine.kill()
            shutil.rmtree(machine.root / "opt")
        self._switch.communicate()
