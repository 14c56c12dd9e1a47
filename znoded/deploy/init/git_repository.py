"""Keeps the secrets of a cluster's directory out of git, and reads its commits. Git is optional."""

from __future__ import annotations

import re
import shlex
import subprocess
from pathlib import Path

from znoded.cli.output import warn

IGNORE_FILE = ".gitignore"
_SECRETS = (
    *("*.key", "*.key.*", "*.key~", "*key.pem", "*.next", "*.p12", "*.jks", "*.password", "*.secret", "*.keytab"),
    *("identity", "*.identity", "*identity.txt", "key.txt", "keys.txt", ".znoded-*", "*.backup", "*.backup.*"),
    "!*.crt",  # a client may be called db.backup
)
_OTHERS = ("*.age", "*.swp", "/backups/", "/member-*/*/", "/proxy-*/*/", "/*.log")
_RULES = "\n".join(
    ["# From `znoded init`: keys, backups and data. Put exceptions at the end.", *_SECRETS, *_OTHERS, ""]
)
_KEY_LINE = "^(-----BEGIN [A-Z ]*PRIVATE KEY-----|AGE-SECRET-KEY-)"


def with_ignore_rules(text: str) -> str:
    """Append our rules to the text of a .gitignore, unless it has them. Later rules win over earlier ones."""
    if _RULES in text.replace("\r\n", "\n") + "\n":
        return text
    return f"{text}\n{_RULES}" if text else _RULES


def warn_of_exposed_secrets(directory: Path) -> None:
    """Warn about secrets that git tracks, and about private keys with unusual names that `git add` would pick up."""
    patterns = [f"--exclude={each}" for each in (*_SECRETS, "!ca.p12")]
    found = _git(directory, "ls-files", "-z", "--cached", "--ignored", *patterns)
    for scope in "--cached", "--untracked":
        found += _git(directory, "grep", "-zlIE", "--no-color", "--no-full-name", scope, _KEY_LINE)
    if names := sorted(set(found.split("\0")) - {""}):
        warn(
            f"warning: git tracks or would add these secrets in {directory}: {shlex.join(names)}. Take them out with "
            f"`git rm --cached` and {IGNORE_FILE}, and replace any key that was pushed"
        )


def committed_lines(directory: Path, name: str) -> list[str]:
    """Return each line that a file had in HEAD or its ancestors, oldest first."""
    commits = "--full-history", "--topo-order", "--reverse", "--root", "-m"
    patches = _git(directory, "log", *commits, "--format=", "--patch", "--text", "--no-color", "HEAD", "--", name)
    return list(dict.fromkeys(re.findall(r"^\+(?!\+\+ )(.*)", patches, re.MULTILINE)))


def _git(directory: Path, *arguments: str) -> str:
    """Return the output of a git command, which is empty without git or outside a repository."""
    command = ["git", "-c", "log.follow=false", *arguments]
    try:
        return subprocess.run(command, cwd=directory, capture_output=True, errors="replace", check=False).stdout
    except OSError:
        return ""
