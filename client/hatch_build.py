"""The build hook that adds the files of `contents.py` to the sdist and the wheel, straight from the source tree.

The wheel shares no path with the server's, so neither overwrites or removes a file of the other:

    znoded-client/znoded/  the package
    znoded.py              `locator.py`, by which Python finds the package, also after `pip install --target`
    znoded-client.pth      by which type checkers and editors find it
"""

from __future__ import annotations

import runpy
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Hook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable":
            raise ValueError("znoded-client cannot be editable: leave out --editable, or give it the checkout's root")
        contents = runpy.run_path(str(Path(self.root, "contents.py")))
        root, included = contents["ROOT"], build_data["force_include"]
        if self.target_name == "sdist":
            included |= {str(root / name): name for name in (*contents["files"](), "LICENSE")}
            return
        included |= {str(root / name): f"znoded-client/{name}" for name in contents["files"]()}
        included[str(Path(self.root, "locator.py"))] = "znoded.py"
        if not self.metadata.core.license_files:  # Hatchling finds the sdist's, but none above this folder
            included[str(root / "LICENSE")] = f"znoded_client-{self.metadata.version}.dist-info/licenses/LICENSE"
