"""A MkDocs hook: the site has only docs/, so a link to another file of the repository becomes that file's path.

tests/test_layout.py checks that those files exist.
"""

import re

OUTSIDE_LINK = re.compile(r"\[([^]]+)\]\(\.\./\.\./([^)#]+)[^)]*\)")


def on_page_markdown(markdown: str, **_: object) -> str:
    return OUTSIDE_LINK.sub(_as_text, markdown)


def _as_text(link: re.Match[str]) -> str:
    text, path = link.groups()
    return f"`{path}`" if text.strip("`") in path else f"{text} (`{path}`)"
