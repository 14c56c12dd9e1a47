"""The layers of the source, and the rule for links between pages."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parent.parent
PACKAGE = ROOT / "znoded"
#: A package imports only those of earlier layers.
LAYERS = [
    {"common"},
    {"jute", "net", "config", "profiles"},
    {"tree", "watches", "zab_raft", "process"},
    {"access"},
    {"status"},
    {"server"},
    {"api"},
    {"tenants"},
    {"admin"},
    {"proxy"},
    {"member"},
    {"migrate"},
    {"daemon"},
    {"service", "proxy_service"},
    {"cli"},
    {"deploy"},
    {"command_table"},
    {"command_dispatch"},
    {"command"},
    {"__main__"},  # in any package
]
#: The public libraries, which import nothing of the server.
LIBRARIES = {"client", "recipes", "fencing", "testing"}
#: What only the libraries use. It is in no layer, so nothing else may import it.
LIBRARY_CORE = "library_core"

SOURCES = sorted(PACKAGE.rglob("*.py"))


def leads_somewhere(page: Path, target: str, anchor: str) -> bool:
    """Whether a link's file is there, and has the heading that its anchor names."""
    file = page.parent / target if target else page
    if not file.exists():
        return False
    headings = re.findall(r"^#+ (.+)$", file.read_text(), re.MULTILINE) if anchor else []
    return not anchor or anchor in {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}
